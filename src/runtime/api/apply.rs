//! `Supervisor::apply`: reconciles a named set of children with a list.

use std::future::IntoFuture;
use std::time::Duration;

use tokio::task::coop::consume_budget;

use super::stop_command::StopCommand;
use super::supervisor::Supervisor;
use crate::error::{ApplyError, StopError};
use crate::proto::{Command, Reply};
use crate::runtime::codec::arguments::versions::{Compared, Relation, as_written_before};
use crate::runtime::rpc::unexpected;
use crate::runtime::sync::BoxCall;
use crate::spec::{Applied, ChildSet, ChildSpec};
use crate::status::Which;

/// # Sets of children
impl Supervisor {
    /// Makes `children` the only children in the named set. Use this for a list of children that comes from a configuration.
    ///
    /// haulout starts the listed children that are missing, updates the listed children whose spec differs, and terminates the other
    /// children of the set. A child belongs to a set if its id begins with the set's name and a slash: `mail/42` is in the set `mail`.
    /// Children outside the set are not affected.
    ///
    /// The future resolves when the list is accepted and every participating member knows about the updates and terminations. Once the
    /// command is sent, dropping the future does not cancel the command. For large sets, `apply` is faster than one command per child.
    ///
    /// For children that are part of the program, use [`ScopeBuilder::children`](crate::ScopeBuilder::children) instead. Such children
    /// follow the running versions of the program, and need no revision.
    ///
    /// # Revisions
    /// Increase `revision` whenever the list changes. Use a number from the configuration, or the time when the configuration was written.
    /// A revision that is lower than the highest applied revision changes nothing. So an old node that restarts during a rolling update
    /// cannot undo the change.
    ///
    /// Any node can apply the same revision again, with the same list. Doing so starts the listed children that were removed in the
    /// meantime.
    ///
    /// Another version of the service may have applied the same revision with other
    /// [types of arguments](crate::Child#how-arguments-may-change). The two lists count as the same if they are equal in the fields that
    /// both versions have, and no child is restarted. The children get the values of new fields with the next revision.
    /// The first process that applies the next revision decides the arguments, so they lack the new fields if that process still runs the
    /// old version. A renamed field counts as one lost field and one gained field.
    ///
    /// Any other difference between the two lists fails with [`ApplyError::SameRevision`], including a field that `skip_serializing_if`
    /// omits in only one list, and other bytes in a [`ChildSpec::raw`]. A valid list can get that error too, if some listed children have
    /// ended or been updated since, or if the other version has only just begun to apply the revision. The error lasts until the other
    /// version applies its list again, or until you increase the revision. If all children of the set have ended, nothing is left to
    /// compare with, and any list of typed children is accepted.
    ///
    /// Only members that can reach each other compare revisions. If each side of a network partition applies a revision, the higher
    /// revision is kept when the partition heals. Apply that revision again afterwards.
    ///
    /// # Errors
    /// - [`ApplyError::Outdated`] if a higher revision was applied.
    /// - [`ApplyError::SameRevision`] if the list has changed but the revision has not.
    ///
    /// [`ApplyError`] has further variants. Each variant documents what happened to the children.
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
    #[doc(alias = "reconcile")]
    pub fn apply(&self, set: impl AsRef<str>, revision: u64, children: impl IntoIterator<Item = ChildSpec>) -> Apply {
        let name = set.as_ref();
        Apply { supervisor: self.clone(), name: name.into(), set: ChildSet::new(name, revision, children) }
    }
}

/// A pending [`apply`](Supervisor::apply). Await it to send the command.
#[derive(Debug)]
#[must_use = "nothing happens until it is awaited"]
pub struct Apply {
    supervisor: Supervisor,
    name: Box<str>,
    set: Result<ChildSet, ApplyError>,
}

impl Apply {
    /// Sends the list, and also waits until the runs of the terminated and updated children are over. `timeout` covers both.
    ///
    /// # Errors
    /// The errors of [`StopCommand::stopped`](crate::StopCommand::stopped), which has the details.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor, spec: haulout::ChildSpec) -> Result<(), haulout::BoxError> {
    /// supervisor.apply("mail", 8, [spec]).stopped(std::time::Duration::from_secs(30)).await?;
    /// # Ok(()) }
    /// ```
    pub async fn stopped(self, timeout: Duration) -> Result<Applied, StopError<ApplyError>> {
        StopCommand::for_set(self.supervisor.admin(), &self.name.clone(), self.call()).stopped(timeout).await
    }

    async fn call(self) -> Result<Applied, ApplyError> {
        let set = self.set?;
        let listed = set.shared_children();
        match send(&self.supervisor, set).await {
            Err(ApplyError::SameRevision { revision }) => {
                apply_as_written_before(&self.supervisor, &self.name, revision, &listed).await
            }
            result => result,
        }
    }
}

async fn send(supervisor: &Supervisor, set: ChildSet) -> Result<Applied, ApplyError> {
    match supervisor.command(|scope| Command::Apply { scope, set }).await? {
        Reply::Applied(result) => result,
        other => Err(unexpected(other).into()),
    }
}

/// Applies a list that was refused for its digest once more, with the arguments as another version of the service has written them.
///
/// The node compares the digests again, so a list that differs in more than its types is still refused. And because the children keep the
/// other version's arguments, that version finds nothing to update when it applies the list again.
async fn apply_as_written_before(
    supervisor: &Supervisor,
    name: &str,
    revision: u64,
    listed: &[ChildSpec],
) -> Result<Applied, ApplyError> {
    let refusal = Err(ApplyError::SameRevision { revision });
    let held = supervisor.specs(Which::Global).await?;
    let set = ChildSet::new(name, revision, listed.iter().cloned())?;
    let has_children = held.iter().any(|child| child.id().as_bytes().starts_with(set.mark().as_bytes()));
    // All children of the set have ended, so nothing is left to show how the other version has written them. Raw arguments have no type
    // that could have changed.
    if !has_children && listed.iter().any(|child| child.convert.is_some()) {
        return send(supervisor, set.replacing_list()).await;
    }

    let mut compared = Vec::with_capacity(listed.len());
    for child in listed {
        consume_budget().await;
        let found = held.binary_search_by(|held| held.id().cmp(child.id())).ok();
        compared.push(Compared::new(child, found.map(|index| &held[index])));
    }

    let Some(children) = as_written_before(&compared, false) else { return refusal };
    let result = send(supervisor, ChildSet::new(name, revision, children)?).await;
    let has_equal = compared.iter().any(|child| child.relation() == Relation::Equal);
    if result != refusal || !has_equal {
        return result;
    }

    // The other version may have updated only some children so far, or its node has failed in the middle.
    let Some(children) = as_written_before(&compared, true) else { return refusal };
    send(supervisor, ChildSet::new(name, revision, children)?).await
}

impl IntoFuture for Apply {
    type Output = Result<Applied, ApplyError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.call())
    }
}
