//! Checks the lines of the ledger that are about payments, and compares them with the rows of the wallets.
//!
//! | line | written |
//! |---|---|
//! | `began TOKEN` | before a token is first used |
//! | `replied TOKEN ROW` | after each call that succeeds, with its reply: the key of the payment's row |
//! | `sent TOKEN` | after each send that succeeds |

use std::collections::{BTreeMap, BTreeSet};

use crate::ledger::Checker;

#[derive(Default)]
pub(crate) struct Results {
    /// In the order in which they began.
    pub(crate) tokens: Vec<String>,
    replies: BTreeMap<String, u64>,
    pub(crate) sent: BTreeSet<String>,
}

impl Results {
    /// Whether both the call and the send of a token have succeeded.
    pub(crate) fn has_succeeded(&self, token: &str) -> bool {
        self.replies.contains_key(token) && self.sent.contains(token)
    }

    fn record_reply(&mut self, token: &str, row: &str) -> Result<(), String> {
        let row = row.parse().map_err(|_| format!("{token} got the reply {row:?}"))?;
        let first = *self.replies.entry(token.into()).or_insert(row);
        if row != first {
            return Err(format!("{token} got the reply {first}, and its repeat got {row}"));
        }
        Ok(())
    }
}

impl Checker for Results {
    fn record(&mut self, line: &str) -> Result<(), String> {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["began", token] => self.tokens.push(token.into()),
            ["replied", token, row] => self.record_reply(token, row)?,
            ["sent", token] => {
                self.sent.insert(token.into());
            }
            _ => return Err(format!("the ledger has the line {line:?}")),
        }
        Ok(())
    }
}

/// The rows of all wallets at one moment.
#[derive(Debug, Default)]
pub(crate) struct Books {
    /// The key of each payment's row.
    paid: BTreeMap<String, u64>,
    pub(crate) deposited: BTreeSet<String>,
    pub(crate) settled: BTreeSet<String>,
}

impl Books {
    /// The columns of the view `actor_rows` that [`Books::check`] reads.
    pub(crate) const COLUMNS: &str = "key, value ->> 'what', value ->> 'token'";

    /// Reads the rows, and checks what must hold at every moment after these results.
    pub(crate) fn check(rows: &str, results: &Results) -> Result<Books, String> {
        let mut books = Books::default();
        for row in rows.lines() {
            books.add(row)?;
        }
        for (token, reply) in &results.replies {
            if books.paid.get(token) != Some(reply) {
                return Err(format!("{token} got the reply {reply}, and was not paid in that row"));
            }
        }
        if let Some(token) = books.settled.iter().find(|token| !books.paid.contains_key(*token)) {
            return Err(format!("{token} was settled and not paid"));
        }
        Ok(books)
    }

    pub(crate) fn paid(&self) -> BTreeSet<String> {
        self.paid.keys().cloned().collect()
    }

    fn add(&mut self, row: &str) -> Result<(), String> {
        let malformed = || format!("the view has the row {row:?}");
        let [key, what, token] = row.split('|').collect::<Vec<_>>()[..] else { return Err(malformed()) };
        let key = key.parse().map_err(|_| malformed())?;
        let is_new = match what {
            "paid" => self.paid.insert(token.into(), key).is_none(),
            "deposited" => self.deposited.insert(token.into()),
            "settled" => self.settled.insert(token.into()),
            _ => return Err(malformed()),
        };
        if !is_new {
            return Err(format!("{token} was {what} twice"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_violation_is_found() {
        let mut results = Results::default();
        results.record("replied a 1").unwrap();
        results.record("replied a 1").unwrap();
        assert_eq!(results.record("replied a 2"), Err("a got the reply 1, and its repeat got 2".into()));

        assert!(Books::check("1|paid|a\n2|deposited|a\n3|settled|a\n4|paid|b\n", &results).is_ok());
        for (rows, violation) in [
            ("1|paid|a\n2|paid|a", "a was paid twice"),
            ("1|paid|a\n2|deposited|a\n3|deposited|a", "a was deposited twice"),
            ("1|paid|a\n2|settled|a\n3|settled|a", "a was settled twice"),
            ("1|paid|a\n2|settled|b", "b was settled and not paid"),
            ("2|paid|a", "a got the reply 1, and was not paid in that row"),
            ("", "a got the reply 1, and was not paid in that row"),
        ] {
            assert_eq!(Books::check(rows, &results).unwrap_err(), violation);
        }
    }
}
