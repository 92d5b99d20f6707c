//! Checks the ledger of children that save each call, and compares it with their saved states.
//!
//! Callers write the lines that `ledger.rs` describes. Each run writes `loaded ID FENCING_TOKEN`. A saved state lists the tokens of its
//! calls, so the comparison also holds if a process is killed between a save and its reply.

use std::collections::{BTreeMap, BTreeSet};

use crate::ledger::Checker;

#[derive(Default)]
pub(crate) struct Saves {
    /// The acknowledged calls of each child, by their reply.
    acknowledged: BTreeMap<String, BTreeMap<usize, String>>,
    /// The calls that were reported as undelivered.
    undelivered: BTreeSet<String>,
    /// The fencing token of each child's latest run.
    fencing_tokens: BTreeMap<String, u64>,
    /// The children that have replied to each process since [`Saves::begin_round`].
    reached: BTreeMap<String, BTreeSet<String>>,
    runs: usize,
    failed: usize,
}

impl Saves {
    pub(crate) fn begin_round(&mut self) {
        self.reached.clear();
    }

    /// How many children have replied to a process in this round.
    pub(crate) fn reached_by(&self, pid: u32) -> usize {
        self.reached.get(&pid.to_string()).map_or(0, BTreeSet::len)
    }

    /// Checks that a saved state has each acknowledged call in its place, no call twice, and no undelivered call.
    pub(crate) fn compare(&self, id: &str, saved: &str) -> Result<(), String> {
        let (saved, mut seen): (Vec<_>, _) = (saved.split_whitespace().collect(), BTreeSet::new());
        if let Some(call) = saved.iter().find(|call| !seen.insert(**call)) {
            return Err(format!("{id} has saved call {call} twice"));
        }
        if let Some(call) = saved.iter().find(|call| self.undelivered.contains(**call)) {
            return Err(format!("{id} has saved call {call}, which was reported as undelivered"));
        }
        let mut acknowledged = self.acknowledged.get(id).into_iter().flatten();
        match acknowledged.find(|(number, call)| saved.get(number.wrapping_sub(1)) != Some(&call.as_str())) {
            Some((number, call)) => Err(format!("{id} has lost call {call}, which it acknowledged as number {number}")),
            None => Ok(()),
        }
    }

    pub(crate) fn summary(&self) -> String {
        let saves: usize = self.acknowledged.values().map(BTreeMap::len).sum();
        format!("{saves} acknowledged saves of {} runs are kept once; {} calls failed", self.runs, self.failed)
    }
}

impl Checker for Saves {
    fn record(&mut self, line: &str) -> Result<(), String> {
        let malformed = || format!("the ledger has a line {line:?}");
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["loaded", id, token] => {
                self.runs += 1;
                let token = token.parse().map_err(|_| malformed())?;
                if let Some(earlier) = self.fencing_tokens.insert(id.into(), token).filter(|earlier| *earlier >= token)
                {
                    return Err(format!("a run of {id} has the fencing token {token}, after one with {earlier}"));
                }
            }
            ["acknowledged", id, call, number] => {
                let calls = self.acknowledged.entry(id.into()).or_default();
                if let Some(other) = calls.insert(number.parse().map_err(|_| malformed())?, call.into()) {
                    return Err(format!("{id} has lost a save: it acknowledged {other} and {call} as number {number}"));
                }
                let (pid, _) = call.split_once('-').ok_or_else(malformed)?;
                self.reached.entry(pid.into()).or_default().insert(id.into());
            }
            ["failed", _, call, error, ..] if error.starts_with("Undelivered") => {
                self.failed += 1;
                self.undelivered.insert(call.into());
            }
            ["failed" | "disconnected", ..] => self.failed += 1,
            _ => return Err(malformed()),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each case follows one run with one acknowledged call, and has at most one fault.
    #[test]
    fn lost_and_doubled_saves_and_falling_tokens_are_detected() {
        for (line, saved, fault) in [
            ("acknowledged x 1-1 2", "1-0 1-1", None),
            ("disconnected x 1-1", "1-0 1-1", None),
            ("failed x 1-1 InDoubt(TimeUp)", "1-0", None),
            ("loaded x 6", "1-0 2-0", None),
            ("loaded x 5", "1-0", Some("fencing token")),
            ("acknowledged x 1-1 1", "1-1", Some("lost a save")),
            ("acknowledged x 1-1 2", "1-0", Some("lost call 1-1")),
            ("acknowledged x 1-1 2", "1-0 2-0 1-1", Some("lost call 1-1")),
            ("acknowledged x 1-1 2", "1-0 1-1 1-1", Some("twice")),
            ("failed x 1-1 Undelivered(NotTaken)", "1-0 1-1", Some("undelivered")),
        ] {
            let mut saves = Saves::default();
            let recorded = ["loaded x 5", "acknowledged x 1-0 1", line].iter().try_for_each(|line| saves.record(line));
            match (recorded.and_then(|()| saves.compare("x", saved)), fault) {
                (Ok(()), None) => {}
                (Err(error), Some(fault)) if error.contains(fault) => {}
                (result, _) => panic!("{line}: {result:?}"),
            }
        }
    }
}
