//! The operators' methods, which supervisors and clients share.

use std::ops::RangeBounds;
use std::time::SystemTime;

use serde::Serialize;

use super::admin::{ChildDescription, History, write_arguments};
use super::api::stop_command::StopCommand;
use super::api::supervisor::Supervisor;
use super::client::Client;
use crate::admin::{
    Activity, BusyChildren, ChildFilter, DrainProgress, Explanation, FoundChildren, Handlers, Jobs, Plan, PlannedMove,
    ScopeStatus,
};
use crate::error::{AdminError, SpecError};
use crate::proto::Override;
use crate::runtime::job_orders::{Amendment, JobChange};
use crate::runtime::observe::jobs::moment;
use crate::runtime::observe::operator_log::OperatorChange;
use crate::runtime::rpc::actor_requests::TaskChange;
use crate::runtime::rpc::clients::recording::Recording;
use crate::spec::{ChildId, ChildSpec, Kind};

fn task_action(verb: &str, name: Option<&str>) -> String {
    match name {
        Some(name) => format!("{verb} the task {name}"),
        None => format!("{verb} all tasks"),
    }
}

macro_rules! admin_methods {
    ($handle:ident, $name:literal) => {
        impl $handle {
            pub(crate) async fn keys_of_kind(
                &self,
                kind: &str,
                after: Option<&str>,
            ) -> Result<Vec<String>, AdminError> {
                self.admin().actor_keys(kind, after).await
            }

            /// For `haulout-console`: makes a change, and has a node log it for this user, whose browser is at `from`.
            #[doc(hidden)]
            pub async fn record_for_console<T, E: std::fmt::Display>(
                &self,
                user: Option<&str>,
                from: &str,
                [action, subject]: [&str; 2],
                change: impl Future<Output = Result<T, E>>,
            ) -> Result<T, E> {
                let admin = self.admin();
                let line = OperatorChange {
                    by: user.or(admin.by.as_deref()).unwrap_or("the console").into(),
                    from: from.into(),
                    scope: self.scope().into(),
                    action: action.into(),
                    subject: subject.into(),
                    outcome: None,
                };
                Recording::new(admin.access, line).around(change, ToString::to_string).await
            }
        }

        /// # For operators
        ///
        /// These methods are for [tools](crate::admin) such as the `haulout` program. Each request to a node times out after 5 s.
        impl $handle {
            /// Returns the status of the scope: its members, the number of children in each condition, and the
            /// [problems](ScopeStatus::problems) that need attention.
            ///
            /// One node scans all children, and every member is asked for a report. A member that takes longer than a second is reported as
            /// silent.
            ///
            /// # Errors
            /// Returns an [`AdminError`] if the node that scans the children does not answer, or has not settled in the scope.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// for problem in scope.status().await?.problems() {
            ///     println!("{}", problem.text);
            /// }
            /// # Ok(()) }
            /// ```
            #[doc(alias = "health")]
            pub async fn status(&self) -> Result<ScopeStatus, AdminError> {
                self.admin().status().await
            }

            /// Returns the children that match a filter.
            ///
            /// One node scans all children, and sends only the matches. If any child has failed recently, the members are also asked about
            /// the failures, which takes at most a second.
            ///
            /// # Errors
            /// Returns the same errors as [`status`](Self::status).
            #[doc(alias = "search")]
            pub async fn find_children(&self, filter: ChildFilter) -> Result<FoundChildren, AdminError> {
                self.admin().find(filter).await
            }

            /// Returns three rankings of children: by the requests that they take, by the length of their inboxes, and by their loads.
            ///
            /// Each ranking has at most `limit` children, and never more than 1,000. Every member scans its own children, and has a second
            /// to answer.
            ///
            /// # Errors
            /// Returns the same errors as [`status`](Self::status).
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// for child in scope.busiest_children(10).await?.by_inbox {
            ///     println!("{} requests wait for {}", child.inbox_len, child.id);
            /// }
            /// # Ok(()) }
            /// ```
            #[doc(alias = "top", alias = "hot")]
            pub async fn busiest_children(&self, limit: usize) -> Result<BusyChildren, AdminError> {
                self.admin().busiest(limit).await
            }

            /// Returns the numbers of calls, errors, starts and saves of all members, for each minute of the last hour.
            ///
            /// Each member keeps its own numbers in memory. A member that leaves transfers its numbers before it exits, but a
            /// member that crashes loses them. Every member is asked, and has a second to answer.
            ///
            /// # Errors
            /// Returns the same errors as [`status`](Self::status).
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// let errors: u64 = scope.activity().await?.minutes.iter().map(|minute| minute.errors).sum();
            /// # Ok(()) }
            /// ```
            pub async fn activity(&self) -> Result<Activity, AdminError> {
                self.admin().activity().await
            }

            /// Returns statistics of the handlers by kind and request: calls, errors, panics, durations and the last errors. The result
            /// also lists the handlers that hang.
            ///
            /// Each member counts in memory, so its numbers are lost when it leaves or crashes. Every member is asked, and has a second to
            /// answer.
            ///
            /// # Errors
            /// Returns the same errors as [`status`](Self::status).
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// for handler in scope.handlers().await?.stats {
            ///     println!("{} {}: {} of {} have failed", handler.kind, handler.request, handler.errors, handler.calls);
            /// }
            /// # Ok(()) }
            /// ```
            pub async fn handlers(&self) -> Result<Handlers, AdminError> {
                self.admin().handlers().await
            }

            /// Explains why a child runs on its node, or why it does not run.
            ///
            /// The explanation lists the members in the order in which placement prefers them. It says why a member can't have the child,
            /// and what the child is waiting for.
            ///
            /// # Errors
            /// Returns [`AdminError::NotFound`] if there is no such child, and otherwise the same errors as [`status`](Self::status).
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// for candidate in scope.explain("billing").await?.candidates {
            ///     println!("{} {}", candidate.node, candidate.verdict); // such as "node-b lacks the label zone=eu"
            /// }
            /// # Ok(()) }
            /// ```
            pub async fn explain<I>(&self, id: I) -> Result<Explanation, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                self.admin().explain(id).await
            }

            /// Returns all that is known about a child, including its recent history. This asks every member, and reads the child's saved
            /// state.
            ///
            /// # Errors
            /// Returns [`AdminError::NotFound`] if the child does not exist, and has neither a history nor a saved state. Otherwise returns
            /// the same errors as [`status`](Self::status).
            pub async fn describe<I>(&self, id: I) -> Result<ChildDescription, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                self.admin().describe(id).await
            }

            /// Returns the children that would move if members were added or removed, sorted by id. This is a dry run that changes nothing.
            ///
            /// The result assumes that each child starts successfully on its new node, and that nothing else changes. It does not cover a
            /// node of a new [version](crate::ScopeBuilder::version) that replaces an old node. Such a node takes exactly the children of
            /// the old node.
            ///
            /// An actor that is not in use would become dormant instead of moving, so it is [left out](Plan::list_idle_actors). Each node
            /// is asked which of its actors are in use. If a node does not answer, all its actors are treated as in use.
            ///
            /// # Errors
            /// - [`AdminError::UnknownNode`] if the plan removes a node that is not a member.
            /// - [`AdminError::Refused`] if the plan adds a node that is already a member.
            /// - The errors of [`status`](Self::status).
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// let moves = scope.plan(haulout::admin::Plan::default().without("node-a")).await?;
            /// let is_safe = moves.iter().all(|child| child.to.is_some());
            /// # Ok(()) }
            /// ```
            #[doc(alias = "dry_run")]
            pub async fn plan(&self, plan: Plan) -> Result<Vec<PlannedMove>, AdminError> {
                self.admin().plan(plan).await
            }

            /// Builds the spec of a typed child, for a program that does not have the child's Rust type.
            ///
            /// `arguments` can be any serializable value, such as a `serde_json::Value`. A member that has registered the kind converts the
            /// value to the child's type. The result equals the spec that [`ChildSpec::new`] returns for the same value on that member.
            ///
            /// # Errors
            /// Returns [`AdminError::Refused`] if no member has registered the kind with a type, or if the arguments don't fit that type.
            /// An unknown field in the arguments is an error too.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::BoxError> {")]
            /// let spec = scope.spec_from("db", "monitor", &serde_json::json!({"target": "db:5432"})).await?;
            /// scope.start_child(spec).await?;
            /// # Ok(()) }
            /// ```
            pub async fn spec_from<I, A>(&self, id: I, kind: &str, arguments: &A) -> Result<ChildSpec, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
                A: Serialize + ?Sized,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                self.admin().spec_from(id, Kind::new(kind)?, write_arguments(arguments)?).await
            }

            /// Restarts a child without changing its spec.
            ///
            /// The future resolves when the current run has been sent its stop signal, with
            /// [`StopReason::Restart`](crate::StopReason::Restart). The next run gets the state that the current run hands over. The next
            /// run starts on the node that placement chooses, so a [staying](ChildSpec::staying) child may move.
            ///
            /// This method also starts some children that are not running:
            ///
            /// - A child that is waiting for a restart starts at once.
            /// - A [quarantined](crate::manual::failures) child gets one trial run.
            /// - A [dormant](crate::ChildState::Dormant) actor starts.
            /// - A [start-up child](crate::ScopeBuilder::children), singleton or lister that was terminated or has completed starts again.
            ///   If no member declares that child, haulout only forgets that it has ended, and the child runs when a node next declares it.
            ///
            /// # Errors
            /// - [`AdminError::NotFound`] if there is no such child.
            /// - [`AdminError::Refused`] if the child has no run to restart, if it is temporary, or if no member could start it again.
            /// - [`AdminError::TooOld`] or [`AdminError::Unanswered`] if the child's node is too old or does not answer.
            pub async fn restart_child<I>(&self, id: I) -> Result<(), AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let admin = self.admin();
                admin.access.record("restart", id.clone(), admin.restart(id)).await
            }

            /// Stops a child, and keeps it from running until it is [resumed](Self::resume_child). Returns `false` if the child was already
            /// suspended.
            ///
            /// The future resolves when every member that responds has the change, and the store too if the scope has one. The run has then
            /// been sent its stop signal, with [`StopReason::Suspended`](crate::StopReason::Suspended), but may not have ended yet.
            /// Chain [`stopped`](StopCommand::stopped) to wait for that.
            ///
            /// A suspended child stays listed, and calls to it fail at once. The suspension lasts through updates, crashes and deploys, and
            /// ends when the child is removed. See [placement](crate::manual::placement#suspending-a-child).
            ///
            /// Suspending and resuming count as updates of the child. In a scope without a store, either therefore recreates a child that
            /// was terminated on the other side of a network partition.
            ///
            /// # Errors
            /// - [`AdminError::NotFound`] if there is no such child.
            /// - [`AdminError::Refused`] if the child is temporary, on demand or an actor, or if its node selector is full. You also get
            ///   this error if the store fails.
            /// - [`AdminError::NotDurable`] if the child is suspended, but the store does not have the change yet.
            /// - [`AdminError::Unanswered`] if a node does not answer. The child may or may not be suspended.
            ///
            /// It is safe to try again after an error.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// scope.suspend_child("feed/7").await?;
            /// scope.resume_child("feed/7").await?;
            /// # Ok(()) }
            /// ```
            #[doc(alias = "pause", alias = "disable")]
            pub fn suspend_child<I>(&self, id: I) -> StopCommand<bool, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from);
                let admin = self.admin();
                StopCommand::for_child(self.admin(), &id.clone(), async move {
                    let id = id?;
                    admin.access.record("suspend", id.clone(), admin.override_child(id, Override::Suspend)).await
                })
            }

            /// Lists the [periodic jobs](crate::manual::schedules) with their schedules, their progress and their problems. It asks every
            /// member, and waits up to 1 s for each 200 jobs of a member.
            ///
            /// # Errors
            /// [`AdminError`] if no node answers.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// for job in scope.jobs().await?.jobs {
            ///     println!("{} runs {}: {}", job.id, job.schedule, job.problem.as_deref().unwrap_or("fine"));
            /// }
            /// # Ok(()) }
            /// ```
            pub async fn jobs(&self) -> Result<Jobs, AdminError> {
                self.admin().jobs().await
            }

            /// Requests a manual run of a [periodic job](crate::manual::schedules#running-a-job-now), and returns without waiting for it.
            ///
            /// The run begins as soon as no other attempt of the job is running, and its closure gets the time of the request. It has the
            /// timeout and the retries of a tick, and does not shift the schedule. Requests share a run that has not begun yet. With a
            /// store, `Ok` means that the request is saved, so it survives a crash. If the job is moving, this call waits up to 15 s for it.
            ///
            /// # Errors
            /// - [`AdminError::NotFound`] if there is no such child, as after a terminate.
            /// - [`AdminError::Refused`] if the child is no periodic job, is suspended or runs nowhere, or if its store is away. Nothing
            ///   was requested.
            /// - [`AdminError::Unanswered`] if the node or the store has not confirmed the request. The job may still run.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// scope.run_job("report").await?;
            /// # Ok(()) }
            /// ```
            #[doc(alias = "trigger", alias = "run_now")]
            pub async fn run_job<I>(&self, id: I) -> Result<(), AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let admin = self.admin();
                admin.access.record("run", id.clone(), admin.order_job(id, JobChange::Run)).await
            }

            /// Like [`run_job`](Self::run_job), but the closure gets the time of a tick that has failed. It is enough if `tick` is in the
            /// same second as that tick.
            ///
            /// # Errors
            /// The same as for `run_job`. You also get [`AdminError::Refused`] if the tick is still being retried, if it has succeeded
            /// since, if it is neither owed nor among the last 20 ticks that have failed, or if 20 manual runs have not finished. Among
            /// the ticks that the job [only counts](crate::admin::UnlistedTicks), it can't tell which have succeeded, so it takes any.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// if let Some(job) = scope.describe("report").await?.periodic
            ///     && let Some(oldest) = job.owed.first()
            /// {
            ///     scope.repeat_tick("report", oldest.tick).await?;
            /// }
            /// # Ok(()) }
            /// ```
            pub async fn repeat_tick<I>(&self, id: I, tick: SystemTime) -> Result<(), AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let admin = self.admin();
                let action = format!("repeat the tick of {}", moment(tick));
                admin.access.record(action, id.clone(), admin.order_job(id, JobChange::Repeat(tick))).await
            }

            /// Removes the ticks in a range from the [work that a job owes](crate::manual::schedules#work-that-is-owed), and returns their
            /// number. Pass `..` for all of them.
            ///
            /// The ticks that the job only [counts](crate::admin::UnlistedTicks) go if the range covers all of them. A job that then owes
            /// and retries nothing stops counting as failing. This method also works while the job is suspended or terminated. With a
            /// store, `Ok` means that the change is saved. If the job is moving, this call waits up to 15 s for it.
            ///
            /// # Errors
            /// - [`AdminError::NotFound`] if no member declares such a job.
            /// - [`AdminError::Refused`] if the job has no node that can run it, or if its store is away. Nothing was changed.
            /// - [`AdminError::Unanswered`] if a node or the store has not confirmed the change. It is safe to call this method again.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// let a_week_ago = std::time::SystemTime::now() - std::time::Duration::from_hours(7 * 24);
            /// scope.dismiss_ticks("report", ..a_week_ago).await?;
            /// # Ok(()) }
            /// ```
            #[doc(alias = "acknowledge", alias = "discard")]
            pub async fn dismiss_ticks<I>(&self, id: I, ticks: impl RangeBounds<SystemTime>) -> Result<u64, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let amendment = Amendment::Dismiss((ticks.start_bound().cloned(), ticks.end_bound().cloned()));
                let admin = self.admin();
                admin.access.record("dismiss ticks", id.clone(), admin.amend_job(id, amendment)).await
            }

            /// Withdraws the [manual runs](crate::manual::schedules#running-a-job-now) whose ticks are in a range, and returns their
            /// number. Pass `..` for all of them.
            ///
            /// A run that waits does not begin, and the closure of a running one is dropped at its next `await`. A cancelled run is
            /// neither retried nor owed. But if that run was the repeat of a tick that is owed, the tick stays owed. Ticks of the schedule
            /// are not affected. This method also works while the job is suspended or terminated.
            ///
            /// # Errors
            /// The same as for [`dismiss_ticks`](Self::dismiss_ticks).
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// scope.run_job("report").await?;
            /// let cancelled = scope.cancel_runs("report", ..).await?;
            /// # Ok(()) }
            /// ```
            #[doc(alias = "withdraw")]
            pub async fn cancel_runs<I>(&self, id: I, ticks: impl RangeBounds<SystemTime>) -> Result<u64, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let amendment = Amendment::Cancel((ticks.start_bound().cloned(), ticks.end_bound().cloned()));
                let admin = self.admin();
                admin.access.record("cancel manual runs", id.clone(), admin.amend_job(id, amendment)).await
            }

            /// Aborts the running attempt of a [periodic job](crate::manual::schedules#timeouts-and-hung-ticks), and returns whether there was
            /// one. That also works while a restart, a terminate or a shutdown waits for the attempt.
            ///
            /// The closure is dropped at its next `await`. The attempt counts as a failure, so its tick is retried if it has retries left.
            /// To end a manual run for good, use [`cancel_runs`](Self::cancel_runs).
            ///
            /// # Errors
            /// - [`AdminError::NotFound`] if no member declares such a job.
            /// - [`AdminError::Unanswered`] if a member that may have the attempt is silent. You also get this error if the closure
            ///   blocks its thread. The attempt may then still be aborted.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// scope.abort_attempt("report").await?;
            /// # Ok(()) }
            /// ```
            #[doc(alias = "kill")]
            pub async fn abort_attempt<I>(&self, id: I) -> Result<bool, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let admin = self.admin();
                admin.access.record("abort the attempt", id.clone(), admin.abort_attempt(id)).await
            }

            /// Ends the suspension of a child. If the child is [quarantined](crate::manual::failures), this grants it a trial run. Returns
            /// `false` if the child was neither suspended nor quarantined.
            ///
            /// This method does not wait for the child to start. The next run gets the state that the last run handed over.
            ///
            /// # Errors
            /// Returns [`AdminError::NotFound`] if there is no such child. Also returns those errors of
            /// [`suspend_child`](Self::suspend_child) that concern the members and the store.
            #[doc(alias = "unpause", alias = "enable")]
            pub async fn resume_child<I>(&self, id: I) -> Result<bool, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let admin = self.admin();
                admin.access.record("resume", id.clone(), admin.override_child(id, Override::Resume)).await
            }

            /// Moves a child to a node, together with the state that the child hands over. No other child moves. Returns `false` if the
            /// child had already been moved to that node.
            ///
            /// The future resolves when every member that responds knows of the change. It does not wait for the move itself.
            ///
            /// From then on, the child prefers that node's [place](crate::MemberInfo::place). A new node that replaces the node in a deploy
            /// inherits the place, and so gets the child. While no node has the place, or its node can't run the child, normal placement
            /// applies. The preference ends when the child's record is removed, when the place has been gone for 10 minutes, or when all
            /// nodes stop. See [placement](crate::manual::placement#moving-a-child).
            ///
            /// # Errors
            /// - [`AdminError::NotFound`] if there is no such child.
            /// - [`AdminError::UnknownNode`] if no member has that name.
            /// - [`AdminError::Refused`] if the node can't run the child, if the child is temporary, or if 32,768 children already have
            ///   such a preference.
            /// - [`AdminError::Unanswered`] if a node does not answer. It is safe to try again.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// scope.move_child("feed/7", "node-b").await?;
            /// scope.move_child_back("feed/7").await?;
            /// # Ok(()) }
            /// ```
            #[doc(alias = "pin", alias = "migrate", alias = "relocate")]
            pub async fn move_child<I>(&self, id: I, node: &str) -> Result<bool, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let admin = self.admin();
                admin
                    .access
                    .record(
                        format!("move to {node}"),
                        id.clone(),
                        admin.override_child(id, Override::Move(Some(node.into()))),
                    )
                    .await
            }

            /// Undoes [`move_child`](Self::move_child), so that the child returns to the node that placement chooses. A
            /// [staying](ChildSpec::staying) child stays where it is. Returns `false` if the child had not been moved.
            ///
            /// # Errors
            /// - [`AdminError::NotFound`] if there is no such child.
            /// - [`AdminError::Unanswered`] if a node does not answer.
            #[doc(alias = "unpin")]
            pub async fn move_child_back<I>(&self, id: I) -> Result<bool, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let admin = self.admin();
                admin.access.record("move back", id.clone(), admin.override_child(id, Override::Move(None))).await
            }

            /// Lets waiting [tasks](crate::actor::Task) of an actor run without further delay. Returns how many tasks were waiting.
            ///
            /// With a name, this applies to the task of that name, whether the task is waiting for a retry or for its start time. With
            /// `None`, this applies to all tasks that are waiting for a retry, and start times are not changed. Limits on tasks still
            /// apply, and each task keeps its count of failures.
            ///
            /// This method starts the actor if necessary, and returns when the change is committed. A large backlog is changed in batches,
            /// and the actor handles calls between the batches. That can take a minute.
            ///
            /// # Errors
            /// Returns [`AdminError::Unanswered`] if a node does not answer. Returns [`AdminError::Refused`] in these cases:
            ///
            /// - No member has registered the actor's kind.
            /// - The actor does not answer within 4 s.
            /// - The actor's run ends, or its store is unavailable for a minute, before all tasks are changed.
            ///
            /// The text of the error says whether tasks may have been changed. It is safe to try again.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// println!("{} deliveries are tried again", scope.retry_tasks("endpoint/7", None).await?);
            /// # Ok(()) }
            /// ```
            pub async fn retry_tasks<I>(&self, id: I, name: Option<&str>) -> Result<usize, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let admin = self.admin();
                admin
                    .access
                    .record(task_action("retry", name), id.clone(), admin.change_tasks(id, name, TaskChange::Retry))
                    .await
            }

            /// Cancels an actor's [task](crate::actor::Task) with this name, or all the actor's tasks with `None`. Returns the number of
            /// cancelled tasks, once the cancellation is committed.
            ///
            /// The cancellation covers the tasks that exist when it reaches the actor. None of those tasks begins afterwards, unless the
            /// cancellation is interrupted. In that case, call this method again.
            ///
            /// A running attempt is dropped, and the task's `finish` handler gets an error for which
            /// [`is_cancelled`](crate::actor::TaskError::is_cancelled) is true. A task is removed without calling a handler if the node
            /// does not know the task's type, or if its `finish` has failed or keeps crashing. Any other task that already has its result
            /// is not cancelled, and finishes normally.
            ///
            /// # Errors
            /// Returns the same errors as [`retry_tasks`](Self::retry_tasks).
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// assert_eq!(scope.cancel_tasks("order/42", Some("payment")).await?, 1);
            /// # Ok(()) }
            /// ```
            pub async fn cancel_tasks<I>(&self, id: I, name: Option<&str>) -> Result<usize, AdminError>
            where
                I: TryInto<ChildId>,
                SpecError: From<I::Error>,
            {
                let id = id.try_into().map_err(SpecError::from)?;
                let admin = self.admin();
                admin
                    .access
                    .record(task_action("cancel", name), id.clone(), admin.change_tasks(id, name, TaskChange::Cancel))
                    .await
            }

            /// Starts moving the children of all scopes off a node. Poll [`drain_progress`](Self::drain_progress) until no child is moving.
            ///
            /// The node stays a member, and still serves calls and commands. It gets no children until it is [undrained](Self::undrain) or
            /// restarted. Temporary children, and children that no other member can run, keep running on the node. A drain ignores the
            /// children's leave stages.
            ///
            /// # Errors
            /// - [`AdminError::UnknownNode`] if no member has that name.
            /// - [`AdminError::TooOld`] or [`AdminError::Unanswered`] if the node is too old or does not answer.
            /// - [`AdminError::Refused`] if the node is leaving.
            ///
            /// # Example
            /// ```no_run
            #[doc = concat!("# async fn example(scope: haulout::", $name, ") -> Result<(), haulout::AdminError> {")]
            /// let mut progress = scope.drain("node-a").await?;
            /// while progress.is_drained && progress.moving > 0 {
            ///     tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            ///     progress = scope.drain_progress("node-a").await?;
            /// }
            /// println!("{} children can't move", progress.stuck_count);
            /// # Ok(()) }
            /// ```
            #[doc(alias = "cordon")]
            pub async fn drain(&self, node: &str) -> Result<DrainProgress, AdminError> {
                let admin = self.admin();
                admin.access.record("drain", node, admin.drain(node, Some(true))).await
            }

            /// Returns the progress of a [drain](Self::drain), with the children that the node still has. To answer, the node scans all
            /// children of its scopes.
            ///
            /// # Errors
            /// Returns the same errors as [`drain`](Self::drain).
            pub async fn drain_progress(&self, node: &str) -> Result<DrainProgress, AdminError> {
                self.admin().drain(node, None).await
            }

            /// Lets a drained node own children again, so that its share of the children moves back. Does nothing if the node is not
            /// drained.
            ///
            /// # Errors
            /// Returns the same errors as [`drain`](Self::drain).
            #[doc(alias = "uncordon")]
            pub async fn undrain(&self, node: &str) -> Result<(), AdminError> {
                let admin = self.admin();
                admin.access.record("undrain", node, admin.drain(node, Some(false))).await.map(drop)
            }

            /// Ends the [hold](crate::rates::SharedRate::hold) of a shared rate on every node that declares the rate, in any scope. Returns
            /// whether the rate was held.
            ///
            /// Permits are then granted at the normal rate again, without a burst. A hold that begins during this call may be ended too.
            /// A node that is declared down does not learn of the end. If that node comes back, so does its hold, and you have to end it again.
            ///
            /// # Errors
            /// - [`AdminError::Refused`] if no member of this scope declares the rate. Nothing was changed.
            /// - [`AdminError::Refused`] or [`AdminError::Unanswered`] if a node that declares the rate does not answer. Try again.
            ///
            /// # Example
            /// ```
            /// # async fn example(handle: haulout::Client) -> Result<(), haulout::AdminError> {
            /// let was_held = handle.end_hold("provider").await?;
            /// # Ok(()) }
            /// ```
            pub async fn end_hold(&self, rate: &str) -> Result<bool, AdminError> {
                let admin = self.admin();
                admin.access.record("end-hold", rate, admin.end_hold(rate)).await
            }

            /// Returns the metrics of a member, as [`Node::prometheus_text`](crate::Node::prometheus_text) returns them on that member.
            ///
            /// # Errors
            /// - [`AdminError::UnknownNode`] if no member has that name.
            /// - [`AdminError::TooOld`] or [`AdminError::Unanswered`] if the node is too old or does not answer.
            #[doc(alias = "statistics")]
            pub async fn metrics_of(&self, node: &str) -> Result<String, AdminError> {
                self.admin().metrics(node).await
            }

            /// Returns a reader for the history of the scope, which covers all members. No request is sent until you use the reader.
            #[doc(alias = "timeline", alias = "audit")]
            pub fn history(&self) -> History {
                History::new(self.admin())
            }
        }
    };
}

admin_methods!(Supervisor, "Supervisor");
admin_methods!(Client, "Client");
