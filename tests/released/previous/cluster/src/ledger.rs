//! Checks the ledger: the file in which counters record the calls that they apply, and callers the results that they get.
//!
//! | line | written by |
//! |---|---|
//! | `applied ID TOKEN VALUE NODE` | the counter, before it replies |
//! | `acknowledged ID TOKEN VALUE` | the caller, with the reply |
//! | `disconnected ID TOKEN` | the caller, after `InDoubt::Lost` |
//! | `failed ID TOKEN ERROR` | the caller, after any other error |
//!
//! A token is `PID-NUMBER`, and identifies one call. All processes append to the file, so its order is the order of events.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

/// Checks the lines of a ledger.
pub(crate) trait Checker: Default {
    fn record(&mut self, line: &str) -> Result<(), String>;
}

pub(crate) struct Ledger<C = Calls> {
    file: File,
    /// The beginning of a line whose end has not been read yet.
    partial: String,
    pub(crate) calls: C,
}

impl<C: Checker> Ledger<C> {
    pub(crate) fn create(path: &Path) -> Result<Self, String> {
        let file = fs::write(path, "").and_then(|()| File::open(path));
        let file = file.map_err(|error| format!("can't create {}: {error}", path.display()))?;
        Ok(Ledger { file, partial: String::new(), calls: C::default() })
    }

    /// Checks the lines that were added since the last read.
    pub(crate) fn read(&mut self) -> Result<(), String> {
        self.file.read_to_string(&mut self.partial).map_err(|error| format!("the ledger can't be read: {error}"))?;
        let whole: String = self.partial.drain(..self.partial.rfind('\n').map_or(0, |end| end + 1)).collect();
        whole.lines().try_for_each(|line| self.calls.record(line))
    }
}

/// What the ledger says so far.
#[derive(Default)]
pub(crate) struct Calls {
    /// The processes that are clients. A client may lose calls in flight when its node leaves; a node may not.
    pub(crate) clients: BTreeSet<u32>,
    /// The value of each counter, and the node that set it.
    values: BTreeMap<String, (u64, String)>,
    /// The counter and its new value, by token.
    applied: BTreeMap<String, (String, u64)>,
    /// The counters that have replied to each process since [`Calls::begin_round`].
    reached: BTreeMap<u32, BTreeSet<String>>,
    pub(crate) acknowledged: usize,
    pub(crate) in_doubt: usize,
    /// How often a counter continued on another node.
    pub(crate) moves: usize,
}

impl Calls {
    pub(crate) fn value(&self, id: &str) -> u64 {
        self.values.get(id).map_or(0, |(value, _)| *value)
    }

    pub(crate) fn begin_round(&mut self) {
        self.reached.clear();
    }

    /// How many counters have replied to a process in this round.
    pub(crate) fn reached_by(&self, pid: u32) -> usize {
        self.reached.get(&pid).map_or(0, BTreeSet::len)
    }

    fn apply(&mut self, id: &str, token: &str, value: u64, node: &str) -> Result<(), String> {
        if self.applied.insert(token.into(), (id.into(), value)).is_some() {
            return Err(format!("call {token} was applied twice, the second time by {id} on {node}"));
        }
        let (before, earlier) = self.values.insert(id.into(), (value, node.into())).unwrap_or((0, node.into()));
        if value != before + 1 {
            return Err(format!("{id} lost its state: it counted {before} on {earlier}, and then {value} on {node}"));
        }
        self.moves += usize::from(earlier != node);
        Ok(())
    }
}

impl Checker for Calls {
    fn record(&mut self, line: &str) -> Result<(), String> {
        let malformed = || format!("the ledger has a line {line:?}");
        let number = |text: &str| text.parse::<u64>().map_err(|_| malformed());
        let pid = |token: &str| token.split_once('-').and_then(|(pid, _)| pid.parse().ok()).ok_or_else(malformed);
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["applied", id, token, value, node] => return self.apply(id, token, number(value)?, node),
            ["acknowledged", id, token, value] => {
                if self.applied.get(token) != Some(&(id.into(), number(value)?)) {
                    return Err(format!("call {token} got the reply {value}, which {id} did not give to it"));
                }
                self.acknowledged += 1;
                self.reached.entry(pid(token)?).or_default().insert(id.into());
            }
            ["disconnected", _, token] if self.clients.contains(&pid(token)?) => self.in_doubt += 1,
            ["disconnected" | "failed", ..] => return Err(format!("a call did not succeed: {line}")),
            _ => return Err(malformed()),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each case follows one applied call, and has at most one fault. Process 9 is a client.
    #[test]
    fn lost_states_repeated_calls_and_failures_are_detected() {
        for (line, fault) in [
            ("acknowledged x 1-0 1", None),
            ("applied x 1-1 2 b", None),
            ("disconnected x 9-0", None),
            ("applied x 1-1 1 b", Some("lost its state")),
            ("applied x 1-0 2 b", Some("applied twice")),
            ("acknowledged x 1-1 1", Some("did not give")),
            ("acknowledged x 1-0 2", Some("did not give")),
            ("disconnected x 1-1", Some("did not succeed")),
            ("failed x 9-0 InDoubt(TimeUp)", Some("did not succeed")),
        ] {
            let mut calls = Calls { clients: [9].into(), ..Calls::default() };
            calls.record("applied x 1-0 1 a").unwrap();
            match (calls.record(line), fault) {
                (Ok(()), None) => {}
                (Err(error), Some(fault)) if error.contains(fault) => {}
                (result, _) => panic!("{line}: {result:?}"),
            }
        }
    }
}
