//! Suspending, resuming and moving a child: what the node answers, and what the asker makes of it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::answers::{Answer, Answers};
use super::handle::Admin;
use super::requests::OverrideChild;
use crate::error::AdminError;
use crate::proto::{Command, Override, Reply};
use crate::runtime::rpc::unexpected;
use crate::spec::ChildId;

/// The outcomes that are more than a refusal with a reason.
#[derive(Serialize, Deserialize)]
pub(super) enum Overridden {
    Done { is_changed: bool },
    NotFound,
    UnknownNode { name: Arc<str>, members: Arc<str> },
    NotDurable(Arc<str>),
}

impl Answers<'_> {
    pub(super) async fn override_child(&self, request: OverrideChild) -> Answer<Overridden> {
        let OverrideChild { scope, id, change, by } = request;
        let command = Command::Override { scope, id, change, by: by.clone().unwrap_or_else(|| "the service".into()) };
        match self.command(command, by).await? {
            Reply::Overridden(Ok(is_changed)) => Ok(Overridden::Done { is_changed }),
            Reply::Overridden(Err(AdminError::NotFound)) => Ok(Overridden::NotFound),
            Reply::Overridden(Err(AdminError::UnknownNode { name, members })) => {
                Ok(Overridden::UnknownNode { name, members })
            }
            Reply::Overridden(Err(AdminError::NotDurable(why))) => Ok(Overridden::NotDurable(why)),
            Reply::Overridden(Err(error)) => Err(error.to_string()),
            other => Err(unexpected(other).to_string()),
        }
    }
}

impl Admin {
    /// Returns whether the command has changed anything. It is safe to repeat.
    pub(in crate::runtime) async fn override_child(&self, id: ChildId, change: Override) -> Result<bool, AdminError> {
        match self.ask_home(OverrideChild { scope: self.access.scope, id, change, by: self.by.clone() }).await? {
            Overridden::Done { is_changed } => Ok(is_changed),
            Overridden::NotFound => Err(AdminError::NotFound),
            Overridden::UnknownNode { name, members } => Err(AdminError::UnknownNode { name, members }),
            Overridden::NotDurable(why) => Err(AdminError::NotDurable(why)),
        }
    }
}
