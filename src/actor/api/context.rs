//! What a handler can do beside changing the state.
//!
//! This is the typed front of [`RunContext`]. It lets the compiler check that an alarm or a task belongs to the actor, and encodes it. The
//! rest is left to that type, which is not generic.

use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::time::SystemTime;

use crate::actor::execution::effects::Release;
use crate::actor::execution::run_context::RunContext;
use crate::actor::tasks::PreparedCopy;
use crate::actor::tasks::TaskFailure;
use crate::actor::{Actor, Background, HandleStream, Lists, Recipient, Table, TableRef, Task};
use crate::for_actors::request_keys::KeyDeletion;
use crate::for_actors::{from_system_time, task_rows};
use crate::messages::{Delivery, Message};
use crate::{BoxError, ChildContext, ChildSpec, Request};

/// The context of a handler.
///
/// Its rows, messages, alarms, tasks, published items and its delete take effect when its state is committed, and not at all if it fails. It
/// also fails if a message is invalid, exceeds 64 KiB or has more than 127 levels, or if it has more than 10,000 messages, alarms and
/// cancellations or 16 MiB of them.
///
/// # Example
/// ```
/// # use haulout::actor::{Actor, ActorContext, Handle};
/// # use haulout::{BoxError, Request};
/// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Account { cents: u64 }
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Credit { cents: u64 }
/// # impl Request for Credit { const NAME: &'static str = "credit"; type Reply = (); }
/// # impl Actor for Account { const KIND: &'static str = "account"; type Requests = (Credit,); }
/// # impl Handle<Credit> for Account {
/// #     async fn handle(&mut self, _: Credit, _: &mut ActorContext<Self>) -> Result<(), BoxError> { Ok(()) }
/// # }
/// fn pay(account: &mut Account, ctx: &mut ActorContext<Account>) {
///     account.cents -= 100;
///     ctx.actor::<Account>("shop").send(Credit { cents: 100 });
///     ctx.alarm("cashback", ctx.now() + std::time::Duration::from_hours(1), Credit { cents: 1 });
/// }
/// ```
pub struct ActorContext<A> {
    pub(in crate::actor) run: RunContext,
    actor: PhantomData<fn() -> A>,
}

impl<A: Actor> ActorContext<A> {
    pub(in crate::actor) fn new(run: RunContext) -> Self {
        ActorContext { run, actor: PhantomData }
    }

    /// Returns the key of this actor: its id without `KIND/`.
    pub fn key(&self) -> &str {
        &self.run.key
    }

    /// Returns the time of the store's clock. See [`ChildContext::now`].
    pub fn now(&self) -> SystemTime {
        self.run.child.now()
    }

    /// Returns this actor's rows in a table, to read or write them. [`Table`] has an example.
    pub fn table<K, V>(&self, table: Table<K, V>) -> TableRef<'_, K, V> {
        self.run.tables.note_use();
        TableRef::new(&self.run.tables, table)
    }

    /// Returns an actor of this scope, to send it a message or to call it.
    pub fn actor<B: Actor>(&self, key: impl Display) -> Recipient<'_, A, B> {
        Recipient::new(self, self.run.child.actor(key))
    }

    /// Sends a durable message to the child with this id, which need not be an actor. It starts no child, so it waits until that one runs.
    pub fn send_to_child<R: Request>(&self, id: impl AsRef<[u8]>, request: R) {
        self.run.send(Message::to(&self.run.child.child(id.as_ref()), request));
    }

    /// Like [`send_to_child`](Self::send_to_child), but the message starts the child on demand.
    pub fn send_on_demand<R: Request>(&self, spec: ChildSpec, request: R) {
        self.run.send(Message::to(&self.run.child.on_demand(spec), request));
    }

    /// Delivers a request to this actor at `due`, or at once if that has passed, and starts the actor for it. It replaces an alarm with
    /// the same name, of 1 to 255 bytes. An actor can have any number of alarms. The handler fails if the name begins with `haulout:task:`,
    /// `haulout:task-input:` or `haulout:task-progress:`, under which tasks are stored. A time outside the years 1970 to 9999 is clamped to
    /// that range.
    #[doc(alias = "reminder", alias = "timer", alias = "schedule", alias = "cron")]
    pub fn alarm<R: Request, I>(&self, name: &str, due: SystemTime, request: R)
    where
        A::Requests: Lists<A, R, I>,
    {
        self.run.set_alarm(name, Message::alarm(name, due, request));
    }

    /// Cancels the alarm with this name, if there is one. No later handler gets it, even if it is already due. The handler fails
    /// if the name is one that [`alarm`](Self::alarm) refuses.
    pub fn cancel_alarm(&self, name: &str) {
        self.run.cancel_alarm(name);
    }

    /// Starts a [`Task`] once this handler is committed. It replaces a task with the same name, of 1 to 200 bytes, as if that was
    /// [cancelled](Self::cancel_task). An actor can have any number of tasks. The handler fails if the input exceeds 64 KiB or has more than
    /// 127 levels.
    ///
    /// One handler can start 2,000 tasks with 15 MiB of input together, less its messages and alarms. It may fail with more, so start the
    /// rest from an alarm.
    ///
    /// An actor reads its tasks when it starts, and holds them in memory while it runs. So spread millions of tasks over many actors.
    #[doc(alias = "spawn")]
    pub fn start_task<T: Task<A>, I>(&self, name: &str, task: T)
    where
        A::Requests: Lists<A, Background<T>, I>,
    {
        self.run.start_task(name, 0, T::NAME, task_rows::encode(&task));
    }

    /// Like [`start_task`](Self::start_task), but the first attempt does not begin before `time` by the store's clock. A time that has
    /// passed means now.
    ///
    /// Until then the task costs no memory, because the actor can become idle. It is started again on time.
    /// [`manual::tasks`](crate::manual::tasks) has an example.
    #[doc(alias = "schedule", alias = "delay", alias = "enqueue_at")]
    pub fn start_task_at<T: Task<A>, I>(&self, name: &str, time: SystemTime, task: T)
    where
        A::Requests: Lists<A, Background<T>, I>,
    {
        self.run.start_task(name, from_system_time(time), T::NAME, task_rows::encode(&task));
    }

    /// Cancels the task with this name, if there is one. Its work is dropped where it waits as soon as this handler is committed, and no
    /// handler gets its result, even if it has one already. What it has done in other systems stays.
    pub fn cancel_task(&self, name: &str) {
        self.run.cancel_task(name);
    }

    /// Returns the name of the task whose [result](crate::actor::Finish) or [failure](Task::attempt_failed) is being handled, or `None` in
    /// any other handler.
    pub fn task_name(&self) -> Option<&str> {
        self.run.task.as_ref().map(|task| &*task.name)
    }

    /// Returns the [id](crate::actor::TaskContext::id) of that task, for example to ask another system what has become of a charge that
    /// timed out.
    pub fn task_id(&self) -> Option<&str> {
        self.run.task.as_ref().map(|task| &*task.id)
    }

    /// Returns the input of that task, as it was started. Fields that [`prepare_attempt`](Task::prepare_attempt) fills have their default.
    /// It costs no statement.
    ///
    /// # Errors
    /// In any other handler, and if the task is not a `T`. Also if its input can't be deserialized or is missing from the store, which
    /// `finish` meets only after an operator has cancelled such a task.
    ///
    /// # Example
    /// ```
    /// # use haulout::BoxError;
    /// # use haulout::actor::{Actor, ActorContext, Task};
    /// # fn restart<A: Actor<Requests = (haulout::actor::Background<T>,)>, T: Task<A>>(ctx: &ActorContext<A>) -> Result<(), BoxError> {
    /// // In `finish`, to start the task again:
    /// let input: T = ctx.task_input()?;
    /// ctx.start_task(ctx.task_name().ok_or("no task")?, input);
    /// # Ok(()) }
    /// ```
    pub fn task_input<T: Task<A>>(&self) -> Result<T, BoxError> {
        let input = self.run.task_input(T::NAME)?;
        Ok(task_rows::decode(&input).map_err(|why| format!("cannot deserialize the task's input: {why}"))?)
    }

    /// In [`attempt_failed`](Task::attempt_failed), returns how often the task has failed, and what follows. `None` in any other handler.
    ///
    /// # Example
    /// ```
    /// # use haulout::actor::{Actor, ActorContext};
    /// # fn example<A: Actor>(ctx: &ActorContext<A>) -> Option<std::time::SystemTime> {
    /// let next_attempt = ctx.now() + ctx.task_failure()?.delay?;
    /// # Some(next_attempt) }
    /// ```
    pub fn task_failure(&self) -> Option<TaskFailure> {
        self.run.task.as_ref()?.failure()
    }

    /// In [`attempt_failed`](Task::attempt_failed), takes a copy of the input that [`prepare_attempt`](Task::prepare_attempt) has filled
    /// for the failed attempt. Use it to tell whether the failure is about settings that have been replaced since.
    ///
    /// The type must say how its input is copied, with [`Task::PREPARED_COPY`]. Otherwise `cargo build` fails, and names the line to add.
    ///
    /// The copy is only in memory. So it is `None` if the attempt has failed in an earlier run of the actor. It is also `None` in any other
    /// handler, if the task is not a `T`, and when it has been taken.
    ///
    /// # Example
    /// ```
    /// # use haulout::actor::{Actor, ActorContext, Task};
    /// # fn example<A: Actor, T: Task<A>>(ctx: &ActorContext<A>, url_of: fn(&T) -> &str, url: &str) -> bool {
    /// let is_current = ctx.take_prepared_input::<T>().is_some_and(|delivery| url_of(&delivery) == url);
    /// # is_current }
    /// ```
    pub fn take_prepared_input<T: Task<A>>(&self) -> Option<T> {
        const {
            assert!(
                matches!(T::PREPARED_COPY, PreparedCopy::With(_)),
                "take_prepared_input needs a copy of the input: derive Clone for the task, and add this line to its `impl Task`: \
                 const PREPARED_COPY: haulout::tasks::PreparedCopy<Self> = haulout::tasks::PreparedCopy::With(Self::clone);"
            );
        }
        let task = self.run.task.as_ref().filter(|task| task.task_type.name == T::NAME && task.failure().is_some())?;
        task.take_prepared_copy()?.downcast().ok().map(|input| *input)
    }

    /// Deletes the saved state, all rows, alarms and tasks when this handler has succeeded, including what it changes or starts after this
    /// call. Its messages are sent, and open streams stay. A later request finds the actor's `Default`. Its idempotency keys stay until they
    /// expire, so a late repeat has no effect.
    pub fn delete(&self) {
        self.run.effects().deletes = true;
    }

    /// Like [`delete`](Self::delete), and also deletes the actor's idempotency keys with their replies, and the messages that it has sent
    /// to itself, in the same commit. A request that comes again with one of those keys is then handled as a new one. See
    /// [`manual::erasing`](crate::manual::erasing).
    ///
    /// Some keys stay until they expire, because they guard retries: that of this request, those of messages that are still pending, and
    /// those that haulout has generated. The commit takes a few seconds for each million keys.
    ///
    /// haulout's own retry of a call with a key does not create the actor again. If that call began before the erasure, or up to 5 s after
    /// it, the retry fails [in doubt](crate::CallError::InDoubt).
    #[doc(alias = "erase", alias = "purge", alias = "forget")]
    pub fn delete_with_keys(&self) {
        self.delete();
        let own = self.run.delivery.as_ref().and_then(Delivery::key_link);
        self.run.tables.delete_keys(KeyDeletion { own });
    }

    /// Saves the state when this handler has succeeded, even if it is unchanged.
    ///
    /// Use it before showing a default that changes slowly or in a deploy, such as the date or a price: otherwise the next start shows
    /// another value. It also stores the result of a [migration](Actor::migrate). Each call costs a write of the whole state.
    #[doc(alias = "mark_dirty", alias = "touch")]
    pub fn force_save(&self) {
        self.run.effects().forces_save = true;
    }

    /// Drops the [stored fields](crate::manual::actor_state#fields-that-a-version-does-not-know) that the actor's types do not know, if this
    /// handler succeeds. Call it in a handler that erases personal data without deleting its actor.
    ///
    /// The state loses all such fields, and so does each row that the handler puts, before or after this call. Other rows keep theirs until
    /// they are put or deleted. The fields of a newer version go too, so after a rollback they are lost for good.
    ///
    /// An unchanged state is saved only if it has something to drop. The call does not create an actor.
    ///
    /// # Example
    /// ```
    /// # use haulout::actor::{Actor, ActorContext, Handle};
    /// # use haulout::BoxError;
    /// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Customer { name: String, is_erased: bool }
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Erase {}
    /// # haulout::impl_request!(Erase as "erase" => ());
    /// # impl Actor for Customer { const KIND: &'static str = "customer"; type Requests = (Erase,); }
    /// impl Handle<Erase> for Customer {
    ///     async fn handle(&mut self, _: Erase, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
    ///         *self = Customer { is_erased: true, ..Customer::default() };
    ///         ctx.drop_unknown_fields();
    ///         Ok(())
    ///     }
    /// }
    /// ```
    #[doc(alias = "tombstone", alias = "prune")]
    pub fn drop_unknown_fields(&self) {
        self.run.effects().drops_unknown_fields = true;
        self.run.tables.drop_unknown_fields();
    }

    /// Sends an item to all streams of the request `R` that are [kept open](crate::actor::Subscriber::keep_open), after the commit. A
    /// subscriber that is 4,096 items behind and does not catch up for a second is dropped, and gets an error after its queued items.
    #[doc(alias = "broadcast")]
    pub fn publish<R: Request<Reply: Sync>>(&self, item: R::Reply)
    where
        A: HandleStream<R>,
    {
        self.run.effects().on_commit(Box::new(|subscribers, release| {
            if release == Release::Confirmed {
                subscribers.publish::<R>(item);
            }
        }));
    }

    /// Returns a clone of the value of this type that the node has [registered](crate::actor::ActorOptions::resource).
    ///
    /// # Errors
    /// If there is none.
    pub fn resource<T: Clone + 'static>(&self) -> Result<T, BoxError> {
        self.run.options.get()
    }

    /// Returns the id, the due time and the attempt of the message or alarm that is being handled, or `None` in a call.
    pub fn delivery(&self) -> Option<&Delivery> {
        self.run.delivery.as_ref()
    }

    /// Returns the names and values that the caller has [attached](crate::CallChild::metadata), or that were stored with the message, the
    /// alarm or the task.
    pub fn metadata(&self) -> impl Iterator<Item = (&str, &str)> {
        self.run.metadata()
    }

    /// Sets a name and a value for the messages, alarms, tasks and calls that this handler makes from now on. An empty value removes the
    /// name. They begin with only the `traceparent` and `tracestate` of the request, because other metadata may hold credentials.
    ///
    /// Metadata is stored as plain text, and counts towards the 64 KiB of a message. The handler fails if it exceeds 1,024 bytes or contains
    /// a NUL.
    pub fn set_metadata(&self, name: &str, value: &str) {
        self.run.set_metadata(name, value);
    }

    /// Waits until the state that this handler began with is committed. Await it before you tell another system about that state. If the
    /// commit fails, the handler is dropped here.
    ///
    /// The wait also limits how much a crash repeats. Without it, a crash repeats the effects of all handlers since the last commit, which
    /// can be hundreds.
    pub async fn earlier_commits(&self) {
        if !self.run.earlier.is_committed().await {
            std::future::pending().await
        }
    }

    /// Sets the load of this actor, like [`ChildContext::set_load`]. It takes effect at once, even if the handler fails.
    pub fn set_load(&self, load: f64) {
        self.run.child.set_load(load);
    }

    /// Counts work of this actor, like [`ChildContext::add_load`]. It takes effect at once, even if the handler fails.
    pub fn add_load(&self, work: f64) {
        self.run.child.add_load(work);
    }

    /// Returns the context of the actor's run, for its node, its fencing token, its stop signal and calls to plain children. Do not load,
    /// save or open an inbox through it.
    pub fn child_context(&self) -> &ChildContext {
        &self.run.child
    }
}

impl<A> fmt::Debug for ActorContext<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorContext").field("id", self.run.child.id()).finish_non_exhaustive()
    }
}
