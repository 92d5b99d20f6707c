//! The requests that the orchestrator sends to a node, and the node's answers.

use serde::{Deserialize, Serialize};

/// A request to a node, sent as one line.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Start a monitor.
    Start { id: String, target: String },
    /// Terminate a monitor.
    Terminate { id: String },
    /// Ask a monitor for its last check, wherever it runs.
    Ask { id: String },
    /// List all monitors of the cluster.
    List,
    /// List the settled members.
    Members,
    /// Move all monitors to other nodes and leave the cluster.
    Leave,
}

/// An answer from a node, sent as one line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The node is listening. Sent once, without a request.
    Ready { addr: String },
    /// The request was accepted.
    Done,
    /// The answer to `Ask`.
    Checked(Checked),
    /// The answer to `List`.
    Listing(Vec<Listed>),
    /// The answer to `Members`, sorted.
    Members(Vec<String>),
    /// The request was refused, with the reason.
    Refused(String),
}

/// A monitor's reply to `Ask`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checked {
    /// The node on which it runs.
    pub(crate) node: String,
    /// The result of the last check, if there was one.
    pub(crate) result: Option<String>,
}

/// A monitor as the library lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Listed {
    pub(crate) id: String,
    pub(crate) node: String,
    pub(crate) state: String,
}
