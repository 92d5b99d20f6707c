//! One call for all the children that are to run under one name.

use std::future::IntoFuture;

use super::node::unexpected;
use super::supervisor::{BoxCall, Supervisor};
use crate::error::ApplyError;
use crate::proto::{Command, Reply};
use crate::spec::{Applied, ChildSet, ChildSpec};

impl Supervisor {
    /// Has exactly these children run under the name of a set: those that are missing are started, those with another spec updated,
    /// and what else runs under that name is terminated. No other child is touched.
    ///
    /// The ids of the children begin with the name and a slash: `mail/42` is in the set `mail`. The list belongs to a revision,
    /// which rises with each change of it: a number in the configuration, or the time at which that was written. A lower revision
    /// than the highest that was applied changes nothing, so a node of the version before, which restarts in the middle of a
    /// deployment, takes nothing back. The same revision can be applied again and again, by every node, and brings back what has
    /// ended since.
    ///
    /// Await it: it resolves when the list is accepted, and every member that takes part knows of what was updated and terminated. If the
    /// future is dropped before that, it is carried out all the same. For large sets it takes less time than a call for each child.
    ///
    /// [`ScopeBuilder::children`](crate::ScopeBuilder::children) is for children that are part of the program: they follow the versions of it that
    /// run, without a revision.
    ///
    /// Revisions are compared as far as members hear of each other. If both sides of a split apply one, the higher one is kept when it heals;
    /// then apply that again. While a node of version 0.1.0 is in the scope, revisions are not kept.
    ///
    /// # Errors
    /// [`ApplyError::Outdated`] for a lower revision, [`ApplyError::SameRevision`] if the list has changed and the revision has not.
    /// Each variant says what has happened to the children.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::BoxError> {
    /// use haulout::{ApplyError, ChildSpec};
    ///
    /// // From the configuration of the service.
    /// let (revision, mailboxes) = (7, ["seal", "walrus"]);
    /// let children = mailboxes.map(|name| ChildSpec::raw(format!("mail/{name}"), "mailer", name)).into_iter();
    /// match supervisor.apply("mail", revision, children.collect::<Result<Vec<_>, _>>()?).await {
    ///     Ok(applied) => println!("{applied}"), // 2 started, 0 updated, 0 terminated, 0 unchanged
    ///     Err(ApplyError::Outdated { revision }) => println!("another node has applied revision {revision}"),
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn apply(&self, set: impl AsRef<str>, revision: u64, children: impl IntoIterator<Item = ChildSpec>) -> Apply {
        Apply { supervisor: self.clone(), set: ChildSet::new(set.as_ref(), revision, children) }
    }
}

/// An [`apply`](Supervisor::apply) on its way; await it.
#[derive(Debug)]
#[must_use = "nothing happens until it is awaited"]
pub struct Apply {
    supervisor: Supervisor,
    set: Result<ChildSet, ApplyError>,
}

impl Apply {
    async fn call(self) -> Result<Applied, ApplyError> {
        let set = self.set?;
        match self.supervisor.command(|scope| Command::Apply { scope, set }).await? {
            Reply::Applied(result) => result,
            other => Err(unexpected(other).into()),
        }
    }
}

impl IntoFuture for Apply {
    type Output = Result<Applied, ApplyError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.call())
    }
}
