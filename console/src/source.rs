//! The handle through which the console asks about one scope.

use haulout::{Client, Supervisor};

/// A supervisor or a client. Both convert into it.
#[derive(Clone, Debug)]
pub struct Source(pub(crate) Handle);

#[derive(Clone, Debug)]
pub(crate) enum Handle {
    Supervisor(Supervisor),
    Client(Client),
}

impl From<Supervisor> for Source {
    fn from(supervisor: Supervisor) -> Self {
        Source(Handle::Supervisor(supervisor))
    }
}

impl From<Client> for Source {
    fn from(client: Client) -> Self {
        Source(Handle::Client(client))
    }
}

/// Evaluates an expression with whichever handle a source has. The two have the same methods.
macro_rules! with_handle {
    ($source:expr, |$handle:ident| $expression:expr) => {
        match &$source.0 {
            $crate::source::Handle::Supervisor($handle) => $expression,
            $crate::source::Handle::Client($handle) => $expression,
        }
    };
}
pub(crate) use with_handle;
