//! The outcome of a run: passed, failed with a violation, or inconclusive.

use std::fmt;

use haulout::ChildId;
use haulout::proto::{ScopeId, Time};

use crate::NodeIdx;

/// The kind of property that an invariant states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Nothing bad happens.
    Safety,
    /// Something good happens in time.
    Liveness,
}

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// Its class.
    pub class: Class,
    /// When it happened, not when it was detected.
    pub at: Time,
    /// The node concerned, if any.
    pub node: Option<NodeIdx>,
    /// The child concerned, if any.
    pub child: Option<ChildId>,
    /// The scope in which it was found, if any.
    pub scope: Option<ScopeId>,
    /// A description.
    pub detail: String,
}

impl Violation {
    /// Creates a safety violation.
    pub fn safety(invariant: &'static str, at: Time, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Violation { invariant, class: Class::Safety, at, node: None, child: None, scope: None, detail }
    }

    /// Creates a liveness violation.
    pub fn liveness(invariant: &'static str, at: Time, detail: impl Into<String>) -> Self {
        Violation { class: Class::Liveness, ..Violation::safety(invariant, at, detail) }
    }

    /// Sets the node.
    #[must_use]
    pub fn on(self, node: NodeIdx) -> Self {
        Violation { node: Some(node), ..self }
    }

    /// Sets the child.
    #[must_use]
    pub fn of(self, child: &ChildId) -> Self {
        Violation { child: Some(child.clone()), ..self }
    }

    /// Sets the scope, and appends `words` to the description.
    #[must_use]
    pub fn within(self, scope: ScopeId, words: &str) -> Self {
        Violation { scope: Some(scope), detail: self.detail + words, ..self }
    }
}

/// The outcome of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All invariants held.
    Passed,
    /// An invariant was violated.
    Failed(Violation),
    /// There was nothing to check, for the given reason.
    Inconclusive(String),
}

impl Verdict {
    /// Returns the exit code of the command line: 0 passed, 1 safety, 2 liveness, 3 inconclusive.
    pub fn exit_code(&self) -> u8 {
        match self {
            Verdict::Passed => 0,
            Verdict::Failed(Violation { class: Class::Safety, .. }) => 1,
            Verdict::Failed(Violation { class: Class::Liveness, .. }) => 2,
            Verdict::Inconclusive(_) => 3,
        }
    }

    /// Returns the name of the violated invariant, if any.
    pub fn broken(&self) -> Option<&'static str> {
        match self {
            Verdict::Failed(violation) => Some(violation.invariant),
            Verdict::Passed | Verdict::Inconclusive(_) => None,
        }
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Class::Safety => "safety",
            Class::Liveness => "liveness",
        })
    }
}
