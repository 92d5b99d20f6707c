//! Builds the statement that sends a message in the user's own transaction.
//!
//! A service that changes its own tables and then sends a message can crash in between. As a statement of the same transaction, the message
//! is sent exactly if that commits. All values travel in one parameter, as JSON text, so that every database driver can bind it.

use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::time::SystemTime;

use serde::Serialize;

use crate::actor::{Actor, Lists};
use crate::for_actors::bodies::{self, Envelope};
use crate::for_actors::{JSON_BYTES_MAX, check_schema_name, checked_key, from_system_time, json, json_body, jsonb};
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
/// // sqlx:           sqlx::query(AssertSqlSafe(sql)).bind(parameter).execute(&mut *transaction).await?;
/// // tokio-postgres: transaction.execute(&sql, &[&parameter]).await?;
/// # Ok::<(), BoxError>(())
/// ```
#[must_use = "nothing is sent until its statement is executed"]
#[doc(alias = "outbox", alias = "enqueue")]
pub struct SqlMessage<A> {
    message: Untyped,
    actor: PhantomData<fn() -> A>,
}

/// A message without the type of its actor. It is checked when its statement is built.
struct Untyped {
    scope: String,
    kind: &'static str,
    actor: String,
    request: &'static str,
    /// The request as JSON, or why it has none.
    body: Result<Vec<u8>, String>,
    /// Whether the request is still equal after a passage through `jsonb`.
    is_kept_by_jsonb: bool,
    if_exists: bool,
    key: Option<String>,
    due: Option<SystemTime>,
    cluster: Option<String>,
    schema: String,
}

/// The parameter of the statement.
#[derive(Serialize)]
struct Parameter<'a> {
    scope: &'a str,
    kind: &'a str,
    actor: &'a str,
    request: &'a str,
    /// As text, so that SQLite leaves its numbers alone.
    body: &'a str,
    key: Option<&'a str>,
    /// In microseconds since 1970.
    due: Option<u64>,
    cluster: Option<&'a str>,
}

fn unwritable(why: impl Display) -> MessageError {
    MessageError::Unwritable(why.to_string().into())
}

impl Untyped {
    fn request_json(&self) -> Result<&[u8], MessageError> {
        let json = self.body.as_ref().map_err(unwritable)?;
        json_body(json)?;
        Ok(json)
    }

    /// Wraps a body in the envelope of `if_exists`, if the message has that condition.
    fn with_condition(&self, json: &[u8]) -> Vec<u8> {
        if self.if_exists { Envelope::IfExists.around(json) } else { json.to_vec() }
    }

    /// Returns a body that arrives equal through `jsonb`. It is plain JSON if possible, because that form is shorter.
    fn body_for_jsonb(&self) -> Result<Vec<u8>, MessageError> {
        let json = self.request_json()?;
        // PostgreSQL prints `jsonb` in its own way, so the size that counts is that of its form.
        let fits = jsonb::print(json).is_some_and(|printed| self.with_condition(&printed).len() <= JSON_BYTES_MAX);
        if fits && self.is_kept_by_jsonb {
            return Ok(self.with_condition(json));
        }
        let text = bodies::as_text(json).map_err(unwritable)?;
        Ok(self.with_condition(&text))
    }

    fn parameter(&self, body: &[u8]) -> Result<String, MessageError> {
        ChildId::new(format!("{}/{}", self.kind, self.actor))?;
        json_body(body)?;
        if let Some(key) = &self.key {
            checked_key(key)?;
        }
        let parameter = Parameter {
            scope: &self.scope,
            kind: self.kind,
            actor: &self.actor,
            request: self.request,
            body: &String::from_utf8_lossy(body),
            key: self.key.as_deref(),
            due: self.due.map(from_system_time),
            cluster: self.cluster.as_deref(),
        };
        let json = json::write(&parameter).map_err(unwritable)?;
        if !json::is_storable(&json) {
            return Err(unwritable("a name or a key contains a NUL character, which SQL can't pass"));
        }
        Ok(String::from_utf8_lossy(&json).into_owned())
    }

    fn to_postgres(&self) -> Result<(String, String), MessageError> {
        check_schema_name(&self.schema).map_err(unwritable)?;
        let sql = format!(
            "SELECT \"{}\".send(m->>'scope', m->>'kind', m->>'actor', m->>'request', (m->>'body')::jsonb, m->>'key', \
             timestamptz 'epoch' + (m->>'due')::bigint * interval '1 microsecond', m->>'cluster') FROM (SELECT $1::text::jsonb) t (m)",
            self.schema
        );
        Ok((sql, self.parameter(&self.body_for_jsonb()?)?))
    }

    fn to_sqlite(&self) -> Result<(String, String), MessageError> {
        let sql = "INSERT INTO haulout_send (scope, kind, actor, request, body, key, due, cluster) VALUES (?1 ->> 'scope', ?1 ->> 'kind', \
                   ?1 ->> 'actor', ?1 ->> 'request', ?1 ->> 'body', ?1 ->> 'key', (?1 ->> 'due') / 1e6, ?1 ->> 'cluster')";
        let body = self.with_condition(self.request_json()?);
        Ok((sql.into(), self.parameter(&body)?))
    }
}

impl<A: Actor> SqlMessage<A> {
    /// Creates a message to the actor with this key in a scope.
    pub fn new<R: Request, I>(scope: &str, actor: impl Display, request: R) -> Self
    where
        A::Requests: Lists<A, R, I>,
    {
        let body = json::write_exact(&request);
        let message = Untyped {
            scope: scope.into(),
            kind: A::KIND,
            actor: actor.to_string(),
            request: R::NAME,
            is_kept_by_jsonb: body.as_ref().is_ok_and(|json| jsonb::keeps(&request, json)),
            body,
            if_exists: false,
            key: None,
            due: None,
            cluster: None,
            schema: "haulout".into(),
        };
        SqlMessage { message, actor: PhantomData }
    }

    /// Gives it an idempotency key, like [`SendToActor::key`](crate::actor::SendToActor::key). Default: none.
    pub fn key(mut self, key: impl Display) -> Self {
        self.message.key = Some(key.to_string());
        self
    }

    /// Sets the time before which it is not delivered. Default: at once.
    pub fn at(mut self, due: SystemTime) -> Self {
        self.message.due = Some(due);
        self
    }

    /// Drops it unless the actor exists when it is due, like [`ActorRef::if_exists`](crate::actor::ActorRef::if_exists). That takes 261
    /// bytes of the body's limit. Default: it creates the actor.
    pub fn if_exists(mut self) -> Self {
        self.message.if_exists = true;
        self
    }

    /// Names the [cluster](crate::Config::cluster). Default: none, which is enough unless several in the store have that scope.
    pub fn cluster(mut self, cluster: &str) -> Self {
        self.message.cluster = Some(cluster.into());
        self
    }

    /// Names the PostgreSQL schema of the store. Default: `haulout`.
    pub fn schema(mut self, schema: &str) -> Self {
        self.message.schema = schema.into();
        self
    }

    /// Returns the statement for PostgreSQL, and the text for its parameter `$1`. The statement depends only on the schema.
    ///
    /// The request arrives equal. One that `jsonb` would change or make too large is sent in another form, which takes about 260 bytes
    /// more.
    ///
    /// A body that you write by hand has no such protection, and `jsonb` changes it in these ways:
    ///
    /// - The keys of an object are sorted, and only the last value of a repeated key is kept. So a map that preserves its insertion order
    ///   gets a different order. An enum with `#[serde(tag, content)]` can't be read if its content is sorted before its tag and contains a
    ///   `u128` or a map with numbers as keys.
    /// - Numbers are written without an exponent, and `-0.0` becomes `0.0`. So a `serde_json::Value` or an `untagged` enum reads `1e16` as
    ///   an integer.
    /// - A space is added after each comma and colon. That can push a body over the limit of 65,533 bytes.
    /// - Text with a NUL character is refused.
    ///
    /// # Errors
    /// [`MessageError`] if the id, the key or the schema is invalid, or if the request exceeds 65,533 bytes as JSON, has more than 127
    /// levels, or would not come back equal from JSON.
    pub fn to_postgres(&self) -> Result<(String, String), MessageError> {
        self.message.to_postgres()
    }

    /// Returns the statement for SQLite 3.38 or later, and the text for its parameter `?1`.
    ///
    /// # Errors
    /// As for [`to_postgres`](Self::to_postgres).
    pub fn to_sqlite(&self) -> Result<(String, String), MessageError> {
        self.message.to_sqlite()
    }
}

impl<A> fmt::Debug for SqlMessage<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Untyped { kind, actor, request, .. } = &self.message;
        f.debug_tuple("SqlMessage").field(kind).field(actor).field(request).finish()
    }
}
