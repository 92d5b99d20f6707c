//! Protocol rules that a test can disable, to show that the checks detect their absence (mutation testing).
//!
//! Each rule is either a part of the protocol or a guard against a likely bug. It has one entry, in the file of its subject: a doc
//! comment with the statement, a paragraph that begins with "Without it:", and a list of labelled items. The items say what the rule
//! protects and what finds its absence, and `.ci/run full` runs what they name.
//!
//! `docs/internals/catalogue.md` is an index of the entries, and explains the labels. `tests/docs/catalogue.rs` generates it, and checks
//! that what the entries name exists. A group of entries begins with a comment of two lines: its title, and the sections of
//! `docs/internals/` that explain it.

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
            /// A protocol rule that can be disabled. `docs/internals/catalogue.md` has an index of the rules.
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
