//! Protocol rules that a test can disable, to show that the checks detect their absence (mutation testing).
//!
//! Each rule is either a part of the protocol or a guard against a likely bug. It has one entry, in the file of its subject.
//! `haulout-sim list rules` prints the statements of all rules, and `tests/docs/rules.rs` checks that what the entries name exists.
//!
//! # How to read an entry
//!
//! An entry is a doc comment with the statement of the rule, followed by these labelled parts. An entry may use no other label.
//!
//! | label | meaning |
//! |---|---|
//! | Without it | what breaks if the rule is disabled |
//! | Protects | safety, progress or speed |
//! | Stale after a pause | what the rule discards after a pause of the process |
//! | Code | the files that enforce the rule, each followed by its items |
//! | Test | a test whose script holds with the rule and fails without it. Where a second rule would hide that, the test disables it too |
//! | Scenario | a scenario of the simulator that passes with the rule and fails without it |
//! | Invariant | the invariant that the scenario then violates |
//! | Profile | the random runs in which `haulout-sim mutants` tries the rule. `--only-quick` tries those marked "within a few seeds" |
//! | Covered by | a rule that hides the absence of this one from random runs and the scenario, so they are run without both |
//! | Unnoticed in random runs | why no invariant is expected to fail there. It says nothing about the harm |
//! | Part of | the numbered definition that includes the rule. To find it, search `src/` for its number between double asterisks |
//!
//! Every rule has a test or a scenario, whatever it protects. `.ci/run full` runs each of them with and without its rule.
//!
//! # What a rule protects
//!
//! A rule is classed by the worst that happens without it, even if that takes a fault or the loss of a second rule.
//!
//! - **Safety.** Something happens that must not: a second run, a lost or repeated effect, a false report, an exceeded limit, a forbidden
//!   stop, or a live node that is declared down.
//! - **Progress.** Something fails to happen: a child stays down or misplaced, a call gets no reply, or nodes do not converge.
//! - **Speed.** The result is the same, but takes more time, messages, moves or restarts. Such behaviour normally has a test and no rule.
//!   The exceptions have a rule because an invariant of the simulator checks them, or because they shorten a second run.

use crate::proto::simulation::named::named;

/// Declares the entries of one file.
#[cfg(feature = "simulation")]
macro_rules! subject {
    ($($entries:tt)*) => {
        define_append! { $($entries)* }
    };
}

/// Declares only the names in one file. Their texts would slow down a build that never reads them.
#[cfg(not(feature = "simulation"))]
macro_rules! subject {
    ($($(#$doc:tt)+ $variant:ident $(= $former:ident)*,)*) => {
        define_append! { $($variant $(= $former)*,)* }
    };
}

/// A macro can't expand to the variants of an enum, so each file defines one that hands its entries to `collect`.
macro_rules! define_append {
    ($($entries:tt)*) => {
        macro_rules! append {
            ($remaining:tt $collected:tt) => {
                collect! { $remaining $collected { $($entries)* } }
            };
        }
        pub(super) use append;
    };
}

/// Takes the entries of each subject in turn, and then defines `Rule` with all of them.
macro_rules! collect {
    ($($subject:ident,)+) => {
        collect! { [$($subject)+] [] {} }
    };
    ([$next:ident $($remaining:ident)*] [$($collected:tt)*] $entries:tt) => {
        $next::append! { [$($remaining)*] [$($collected)* $entries] }
    };
    ([] [$({ $($collected:tt)* })*] { $($entries:tt)* }) => {
        named! {
            /// A protocol rule that can be disabled. `haulout-sim list rules` prints all rules.
            pub enum Rule { $($($collected)*)* $($entries)* }
        }
    };
}

mod calls;
mod failures;
mod joining;
mod membership;
mod messages;
mod on_demand;
mod overrides;
mod placement;
mod replication;
mod sql;
mod starts;
mod state_transfer;
mod store;
mod tasks;

collect! {
    replication,
    joining,
    starts,
    state_transfer,
    placement,
    overrides,
    failures,
    membership,
    calls,
    on_demand,
    store,
    messages,
    tasks,
    sql,
}

#[cfg(feature = "simulation")]
impl Rule {
    /// Returns the text of the item with this label in the rule's entry, or `None` if it has no such item.
    pub fn item(self, label: &str) -> Option<&'static str> {
        self.doc().split(" - ").find_map(|item| item.strip_prefix(label)?.strip_prefix(": "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: scenario files that were written for a release still name the same rules.
    #[test]
    fn former_names_still_work() {
        assert_eq!("who-looks-lives".parse(), Ok(Rule::ProbersAreAlive));
    }

    /// Goal: `haulout-sim list rules` prints the statement of each rule, without the rest of its entry.
    #[test]
    #[cfg(feature = "simulation")]
    fn a_statement_is_the_first_paragraph() {
        const ASK: &str = Rule::Ask.statement();
        assert_eq!(ASK, "The owner asks for permission before it starts a child.");
        for rule in Rule::ALL {
            assert!(rule.statement().ends_with('.'), "{rule:?}");
            assert!(!rule.statement().contains("Code:"), "{rule:?}");
        }
    }
}
