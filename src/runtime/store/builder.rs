//! Opens a store: chooses the back end, and passes the options to it.

use std::fmt;

use tokio::runtime::Handle;

use super::opening::Opening;
use super::password::Password;
use super::{Store, invalid};
use crate::error::{BoxError, StoreError};
use crate::runtime::system::threads;

/// Opens a [`Store`] with a password that changes, without waiting for the database, or without creating tables.
///
/// [`Store::builder`] and [`Store::builder_from_env`] return one.
///
/// # Example
/// ```no_run
/// # fn example() -> Result<(), haulout::StoreError> {
/// let store = haulout::Store::builder("postgres://app@db/app")
///     .password(|| tokio::fs::read_to_string("/run/secrets/database-token"))
///     .connect_lazy()?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
#[must_use = "a builder does nothing until it connects"]
pub struct StoreBuilder {
    url: Result<String, StoreError>,
    password: Option<Password>,
    opening: Opening,
}

impl StoreBuilder {
    pub(super) fn new(url: Result<String, StoreError>) -> StoreBuilder {
        StoreBuilder { url, password: None, opening: Opening::Any }
    }

    /// Calls `fetch` before each login to PostgreSQL, and uses its result as the password. By default the password is that of the URL,
    /// or `PGPASSWORD`. Line breaks at its end are ignored. SQLite ignores the function.
    ///
    /// Use it for IAM tokens, Vault, or a file that is rotated. The future is polled on a thread of its own, in the context of the tokio
    /// runtime in which the store was opened, so it may use that runtime's timers, sockets and tasks. Open connections keep working
    /// meanwhile. Cache a token that is slow to get, because a lease may depend on the login.
    ///
    /// The user name can't change while the store is open.
    ///
    /// If `fetch` fails, panics or takes longer than `connect_timeout`, the login fails with [`StoreError::Password`], and the next
    /// login calls it again. The text of its error is logged, so it must not contain a secret.
    ///
    /// # Example
    /// ```no_run
    /// # async fn sign_token() -> Result<String, haulout::BoxError> { Ok(String::new()) }
    /// # async fn example() -> Result<(), haulout::StoreError> {
    /// let store = haulout::Store::builder_from_env().password(|| async { sign_token().await }).connect().await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias("credentials", "token", "iam"))]
    pub fn password<F, E>(mut self, fetch: impl Fn() -> F + Send + Sync + 'static) -> StoreBuilder
    where
        F: Future<Output = Result<String, E>> + 'static,
        E: Into<BoxError>,
    {
        self.password = Some(Password::new(fetch));
        self
    }

    /// Opens only a store that exists, and leaves its schema as it is. Connecting creates no file, table or function, and does not
    /// change the journal mode of SQLite.
    ///
    /// Use it in tools. Tables that an administrator's tool creates belong to the administrator, and the service may have no rights on
    /// them. The role needs only the rights for what the tool does, and the store's data can still be changed.
    ///
    /// If the store has the schema of an earlier release, the tables that it lacks count as empty. Changes to states and children then
    /// fail with [`StoreError::Permission`] until the schema is migrated, and so does any other change that needs a missing table.
    ///
    /// If there is no store, connecting fails with [`StoreError::NoStore`]. After [`connect_lazy`](Self::connect_lazy) to PostgreSQL,
    /// each request fails with it until there is one.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example() -> Result<(), haulout::StoreError> {
    /// let store = haulout::Store::builder_from_env().existing_only().connect().await?;
    /// println!("{:?}", store.scopes("shop").await?);
    /// # Ok(()) }
    /// ```
    #[doc(alias("create", "migrate", "read_only"))]
    pub fn existing_only(mut self) -> StoreBuilder {
        self.opening = Opening::Existing;
        self
    }

    /// Connects, and creates haulout's tables if they do not exist. It makes one attempt.
    ///
    /// # Errors
    /// Those of [`Store::connect`], [`StoreError::Password`], and with [`existing_only`](Self::existing_only) [`StoreError::NoStore`].
    ///
    /// # Example
    /// ```no_run
    /// # async fn example() -> Result<(), haulout::StoreError> {
    /// let store = haulout::Store::builder("postgres://app@db/app").connect().await?;
    /// # Ok(()) }
    /// ```
    pub async fn connect(self) -> Result<Store, StoreError> {
        let opening = self.opening;
        let (url, password) = self.into_parts()?;
        match sqlite_path(&url)? {
            Some(path) => sqlite::start(path, opening).await.map(Store::new),
            None => postgres::start(&url, password, opening).await,
        }
    }

    /// Connects like [`connect`](Self::connect), and returns a read-only store that shows the database as it is at this moment.
    ///
    /// Use it to read states, children and messages that belong together while nodes run, as `haulout store export` does. It takes no
    /// lock that nodes wait for. Every change fails with [`StoreError::ReadOnly`], so don't give it to a scope.
    ///
    /// It creates no file or table. Tables that an earlier release has not created count as empty. A database without a store lists
    /// nothing, or is refused with [`existing_only`](Self::existing_only).
    ///
    /// It holds one connection in one transaction, also behind PgBouncer, and the database keeps old rows for it. So drop it soon. If
    /// it is not read for 5 minutes, a read times out or the connection is lost, the snapshot ends and all later reads fail.
    ///
    /// # Errors
    /// Those of [`connect`](Self::connect).
    ///
    /// # Example
    /// ```no_run
    /// # async fn example() -> Result<(), haulout::StoreError> {
    /// let snapshot = haulout::Store::builder_from_env().connect_snapshot().await?;
    /// let accounts = snapshot.saved_states("shop", "bank").page(None).await?;
    /// let transfers = snapshot.messages("shop", "bank").page(None, None).await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias("backup", "transaction"))]
    pub async fn connect_snapshot(self) -> Result<Store, StoreError> {
        let opening = self.opening;
        let (url, password) = self.into_parts()?;
        match sqlite_path(&url)? {
            Some(path) => sqlite::start_snapshot(path, opening).await.map(Store::new),
            None => postgres::start_snapshot(&url, password, opening).await,
        }
    }

    /// Returns a store at once, so that a service can start while its database is down.
    ///
    /// The store connects and creates the tables when it is first used, and tries again until that works. Until then, its requests fail
    /// with the reason, as they do in any outage. A wrong password or host name therefore shows only in the log and in the store's
    /// status. An SQLite file is opened by this call, which blocks meanwhile.
    ///
    /// # Errors
    /// [`StoreError::Config`] if the URL or a certificate file is invalid, or the URL's feature is off. For SQLite, those of
    /// [`Store::connect`].
    ///
    /// # Example
    /// ```no_run
    /// # fn example() -> Result<(), haulout::StoreError> {
    /// let store = haulout::Store::builder_from_env().connect_lazy()?;
    /// # Ok(()) }
    /// ```
    pub fn connect_lazy(self) -> Result<Store, StoreError> {
        let opening = self.opening;
        let (url, password) = self.into_parts()?;
        match sqlite_path(&url)? {
            Some(path) => sqlite::start_blocking(path, opening).map(Store::new),
            None => postgres::start_lazy(&url, password, opening),
        }
    }

    fn into_parts(mut self) -> Result<(String, Option<Password>), StoreError> {
        if !threads::are_available() {
            return Err(invalid("a real database can't run in the virtual time of haulout::testing: use host.store()"));
        }
        if let Some(password) = &mut self.password {
            password.runtime = Handle::try_current().ok();
        }
        Ok((self.url?.trim().to_owned(), self.password))
    }
}

/// Leaves out the URL, which may contain a password.
impl fmt::Debug for StoreBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreBuilder").finish_non_exhaustive()
    }
}

/// Returns what follows `sqlite:`, or `None` if the text is a PostgreSQL URL or begins like a `key=value` string.
fn sqlite_path(url: &str) -> Result<Option<&str>, StoreError> {
    let is_key = |key: &str| key.trim_end().bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    let is_postgres = url.starts_with("postgres://")
        || url.starts_with("postgresql://")
        || url.split_once('=').is_some_and(|(key, _)| is_key(key));
    match url.strip_prefix("sqlite:") {
        None if !is_postgres => Err(invalid("the URL must begin with postgres://, postgresql:// or sqlite:")),
        path => Ok(path),
    }
}

#[cfg(feature = "sqlite")]
use super::sqlite;

#[cfg(not(feature = "sqlite"))]
mod sqlite {
    use super::{Opening, StoreError, invalid};
    use crate::runtime::store::Started;

    pub(super) use start as start_snapshot;

    pub(super) async fn start(path: &str, opening: Opening) -> Result<Started, StoreError> {
        start_blocking(path, opening)
    }

    pub(super) fn start_blocking(_: &str, _: Opening) -> Result<Started, StoreError> {
        Err(invalid("an SQLite store needs haulout's feature \"sqlite\": add it in Cargo.toml"))
    }
}

#[cfg(feature = "postgres-no-provider")]
use super::postgres;

#[cfg(not(feature = "postgres-no-provider"))]
mod postgres {
    use super::{Opening, Password, StoreError, invalid};
    use crate::runtime::store::Store;

    pub(super) use start as start_snapshot;

    pub(super) async fn start(url: &str, password: Option<Password>, opening: Opening) -> Result<Store, StoreError> {
        start_lazy(url, password, opening)
    }

    pub(super) fn start_lazy(_: &str, _: Option<Password>, _: Opening) -> Result<Store, StoreError> {
        Err(invalid("a PostgreSQL store needs haulout's feature \"postgres\": add it in Cargo.toml"))
    }
}
