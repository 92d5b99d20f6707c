//! Builds the statement that sends a message in the user's own transaction.

use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::time::SystemTime;

use serde::Serialize;

use super::{Actor, Lists};
use crate::for_actors::{check_schema_name, checked_key, from_system_time, json, json_body};
use crate::messages::MessageError;
use crate::{ChildId, Request};

/// A message to an actor of the type `A`, as an SQL statement for your own transaction. It is sent if and when that commits.
///
/// It needs no node and no store, and works with any driver: the result is a statement and the text to bind to its one parameter. The
/// scope must have [opted in](crate::ScopeBuilder::outside_messages). [`manual::sql`](crate::manual::sql) has the statement itself. Needs the feature `json`, which
/// each store turns on.
///
/// # Example
/// ```
/// # use haulout::actor::{Actor, ActorContext, Handle};
/// # use haulout::{BoxError, Request};
/// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Order {}
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Paid { cents: u64 }
/// # impl Request for Paid { const NAME: &'static str = "paid"; type Reply = (); }
/// # impl Actor for Order { const KIND: &'static str = "order"; type Requests = (Paid,); }
/// # impl Handle<Paid> for Order { async fn handle(&mut self, _: Paid, _: &mut ActorContext<Self>) -> Result<(), BoxError> { Ok(()) } }
/// use haulout::actor::SqlMessage;
///
/// let (sql, parameter) = SqlMessage::<Order>::new("shop", 42, Paid { cents: 500 }).key("evt_1").to_postgres()?;
/// // sqlx:           sqlx::query(&sql).bind(parameter).execute(&mut *transaction).await?;
/// // tokio-postgres: transaction.execute(&sql, &[&parameter]).await?;
/// # Ok::<(), BoxError>(())
/// ```
#[must_use = "nothing is sent until its statement is executed"]
#[doc(alias = "outbox", alias = "enqueue")]
pub struct SqlMessage<A> {
    arguments: Result<Arguments, MessageError>,
    schema: String,
    actor: PhantomData<fn() -> A>,
}

/// The parameter of the statement.
#[derive(Serialize)]
struct Arguments {
    scope: String,
    kind: &'static str,
    actor: String,
    request: &'static str,
    /// As text, so that SQLite leaves its numbers alone.
    body: String,
    key: Option<String>,
    /// In microseconds since 1970.
    due: Option<u64>,
    cluster: Option<String>,
}

impl Arguments {
    fn new(
        scope: &str,
        (kind, actor): (&'static str, String),
        (request, body): (&'static str, Result<Vec<u8>, String>),
    ) -> Result<Self, MessageError> {
        let body = body.map_err(|why| MessageError::Unwritable(why.into()))?;
        ChildId::new(format!("{kind}/{actor}"))?;
        json_body(&body)?;
        let body = String::from_utf8_lossy(&body).into_owned();
        Ok(Arguments { scope: scope.into(), kind, actor, request, body, key: None, due: None, cluster: None })
    }

    fn to_json(&self) -> Result<String, MessageError> {
        let json = json::write(self).map_err(|why| MessageError::Unwritable(why.into()))?;
        if !json::is_storable(&json) {
            return Err(MessageError::Unwritable(
                "a name or a key contains a NUL character, which SQL can't pass".into(),
            ));
        }
        Ok(String::from_utf8_lossy(&json).into_owned())
    }
}

impl<A: Actor> SqlMessage<A> {
    /// Creates a message to the actor with this key in a scope.
    pub fn new<R: Request, I>(scope: &str, actor: impl Display, request: R) -> Self
    where
        A::Requests: Lists<A, R, I>,
    {
        let arguments = Arguments::new(scope, (A::KIND, actor.to_string()), (R::NAME, json::write_exact(&request)));
        SqlMessage { arguments, schema: "haulout".into(), actor: PhantomData }
    }

    fn change(mut self, change: impl FnOnce(&mut Arguments) -> Result<(), MessageError>) -> Self {
        self.arguments = self.arguments.and_then(|mut arguments| change(&mut arguments).map(|()| arguments));
        self
    }

    /// Gives it an idempotency key, like [`SendToActor::key`](super::SendToActor::key). Default: none.
    pub fn key(self, key: impl Display) -> Self {
        self.change(|arguments| checked_key(arguments.key.insert(key.to_string())).map(drop))
    }

    /// Sets the time before which it is not delivered. Default: at once.
    pub fn at(self, due: SystemTime) -> Self {
        self.change(|arguments| {
            arguments.due = Some(from_system_time(due));
            Ok(())
        })
    }

    /// Names the [cluster](crate::Config::cluster). Default: none, which is enough unless several in the store have that scope.
    pub fn cluster(self, cluster: &str) -> Self {
        self.change(|arguments| {
            arguments.cluster = Some(cluster.into());
            Ok(())
        })
    }

    /// Names the PostgreSQL schema of the store. Default: `haulout`.
    pub fn schema(self, schema: &str) -> Self {
        SqlMessage { schema: schema.into(), ..self }
    }

    /// Returns the statement for PostgreSQL, and the text for its parameter `$1`. The statement depends only on the schema.
    ///
    /// # Errors
    /// [`MessageError`] if the id, the key or the schema is invalid, or if the request exceeds 65,533 bytes as JSON or would not come back
    /// equal from that.
    pub fn to_postgres(&self) -> Result<(String, String), MessageError> {
        check_schema_name(&self.schema).map_err(|error| MessageError::Unwritable(error.to_string().into()))?;
        let sql = format!(
            "SELECT \"{}\".send(m->>'scope', m->>'kind', m->>'actor', m->>'request', (m->>'body')::jsonb, m->>'key', \
             timestamptz 'epoch' + (m->>'due')::bigint * interval '1 microsecond', m->>'cluster') FROM (SELECT $1::text::jsonb) t (m)",
            self.schema
        );
        Ok((sql, self.arguments.as_ref().map_err(Clone::clone)?.to_json()?))
    }

    /// Returns the statement for SQLite 3.38 or later, and the text for its parameter `?1`.
    ///
    /// # Errors
    /// As for [`to_postgres`](Self::to_postgres).
    pub fn to_sqlite(&self) -> Result<(String, String), MessageError> {
        let sql = "INSERT INTO haulout_send (scope, kind, actor, request, body, key, due, cluster) VALUES (?1 ->> 'scope', ?1 ->> 'kind', \
                   ?1 ->> 'actor', ?1 ->> 'request', ?1 ->> 'body', ?1 ->> 'key', (?1 ->> 'due') / 1e6, ?1 ->> 'cluster')";
        Ok((sql.into(), self.arguments.as_ref().map_err(Clone::clone)?.to_json()?))
    }
}

impl<A> fmt::Debug for SqlMessage<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let request = self.arguments.as_ref().map(|it| (it.kind, &it.actor, it.request));
        f.debug_tuple("SqlMessage").field(&request).finish()
    }
}
