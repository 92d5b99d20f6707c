//! Exit codes, and the errors that lead to them.

use std::fmt::Display;
use std::io;

use haulout::{AdminError, CallError, ClientError, ConnectError, DeleteStateError, SpecError, StoreError, Undelivered};

/// The exit codes. Scripts rely on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exit {
    Fine = 0,
    /// The command has worked, and has found something that needs attention.
    Attention = 1,
    Usage = 2,
    NotFound = 3,
    /// No answer came. A change may have been made.
    Unanswered = 4,
    /// Nothing was changed.
    Refused = 5,
}

impl Exit {
    pub(crate) fn attention_if(needs_it: bool) -> Exit {
        if needs_it { Exit::Attention } else { Exit::Fine }
    }
}

#[derive(Debug)]
pub(crate) struct Failure(pub(crate) Exit, pub(crate) String);

pub(crate) type Result<T = Exit> = std::result::Result<T, Failure>;

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Display) -> Self {
        Failure(exit, message.to_string())
    }

    pub(crate) fn usage(message: impl Display) -> Self {
        Failure::new(Exit::Usage, message)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure::usage(format_args!("cannot write the output: {error}"))
    }
}

impl From<SpecError> for Failure {
    fn from(error: SpecError) -> Self {
        Failure::usage(error)
    }
}

impl From<ConnectError> for Failure {
    fn from(error: ConnectError) -> Self {
        let exit = match error {
            ConnectError::Setup(_) => Exit::Usage,
            _ if error.is_unknown_scope() => Exit::NotFound,
            _ if error.is_mismatch() => Exit::Refused,
            _ => Exit::Unanswered,
        };
        Failure::new(exit, error)
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        let exit = match error {
            AdminError::NotFound | AdminError::UnknownNode { .. } => Exit::NotFound,
            AdminError::Refused(_) | AdminError::TooOld { .. } => Exit::Refused,
            AdminError::Spec(_) => Exit::Usage,
            _ => Exit::Unanswered,
        };
        Failure::new(exit, error)
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::AlreadyStarted { .. } => Failure::new(Exit::Refused, error),
            ClientError::NotFound => Failure::new(Exit::NotFound, error),
            ClientError::Refused(_) => Failure::new(Exit::Refused, error),
            ClientError::Spec(_) => Failure::usage(error),
            _ => Failure::new(Exit::Unanswered, error),
        }
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Undelivered(Undelivered::NotFound) => Failure::new(Exit::NotFound, error),
            CallError::Undelivered(Undelivered::Unreadable(_)) => Failure::new(
                Exit::Refused,
                format_args!("{error}. Check its fields. If JSON can't express it, give its MessagePack with --raw"),
            ),
            CallError::Undelivered(_) => Failure::new(Exit::Refused, error),
            _ => Failure::new(Exit::Unanswered, error),
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        let exit = match error {
            StoreError::Config(_) => Exit::Usage,
            StoreError::NoStore(_) => Exit::NotFound,
            _ => Exit::Unanswered,
        };
        Failure::new(exit, error)
    }
}

impl From<DeleteStateError> for Failure {
    fn from(error: DeleteStateError) -> Self {
        Failure::new(if error == DeleteStateError::Locked { Exit::Refused } else { Exit::Unanswered }, error)
    }
}
