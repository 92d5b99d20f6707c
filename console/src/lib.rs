//! A live web console for haulout clusters: what needs attention, where children run, and what has happened.
//!
//! `haulout console` serves it for any cluster. This crate mounts it into a service's own axum router. The page is in the binary and loads
//! nothing from other servers. It asks the cluster only while a browser shows it.
//!
//! ```no_run
//! use haulout_console::{Console, Token};
//!
//! # fn example(supervisor: haulout::Supervisor, secret: &str) -> Result<(), haulout::BoxError> {
//! let console = Console::new(Token::new(secret)?).scope(supervisor).allow_host("jobs.internal");
//! let app: axum::Router = axum::Router::new().nest_service("/console", console.router::<()>());
//! // Open http://jobs.internal/console#token=SECRET
//! # Ok(()) }
//! ```
//!
//! Tokens travel in a header, so serve it over TLS unless you trust the network.

// A symbolic link to docs/console.md, so that the published package has the page too.
#[cfg(doctest)]
#[doc = include_str!("guide.txt")]
mod console_page {}

mod api;
#[doc(hidden)]
pub mod attention;
mod changes;
mod failure;
mod guard;
#[doc(hidden)]
pub mod json;
mod problems;
mod scope;
mod scopes;
mod shared;
mod source;
mod stored;
mod timeline;

use std::sync::Arc;

use axum::Router;

pub use guard::{Token, TokenError};
#[doc(hidden)]
pub use scopes::Scopes;
pub use source::Source;

/// Builds the console's routes. It is read-only unless [`allow_changes`](Self::allow_changes) is called.
#[derive(Debug)]
#[must_use]
pub struct Console {
    guard: guard::Guard,
    scopes: Arc<Scopes>,
    database: Option<stored::Database>,
    user_header: Option<String>,
}

impl Console {
    /// Creates a console that shows the cluster to browsers that have this token.
    pub fn new(token: Token) -> Self {
        Console {
            guard: guard::Guard { read: token, change: None, hosts: Vec::new() },
            scopes: Arc::default(),
            database: None,
            user_header: None,
        }
    }

    /// Adds a scope, by a supervisor or a client. Like any supervisor, the router keeps the node from leaving when the service drops its
    /// other handles, so call `Node::leave`.
    pub fn scope(self, source: impl Into<Source>) -> Self {
        self.scopes.put(source.into());
        self
    }

    /// Returns the list of scopes, which the program `haulout` keeps up to date while the console runs.
    #[doc(hidden)]
    pub fn scopes(&self) -> Arc<Scopes> {
        self.scopes.clone()
    }

    /// Shows each child's saved state and pending messages **to everybody who may read**. `cluster` is the `Config::cluster` of the nodes.
    ///
    /// The store is read every 3 s at most for each child whose page is open. If it fails, only that part of the page is missing.
    pub fn store(mut self, store: haulout::Store, cluster: impl Into<String>) -> Self {
        self.database = Some(stored::Database { store, cluster: cluster.into() });
        self
    }

    /// Lets browsers that have this token restart, suspend, move and terminate children, run jobs, and drain nodes. It permits reading too.
    pub fn allow_changes(mut self, token: Token) -> Self {
        self.guard.change = Some(token);
        self
    }

    /// Accepts requests for this host name, on any port. Without this, only `localhost` and IP addresses are accepted, so that a page on
    /// another site can't reach the console by pointing its own name at it.
    pub fn allow_host(mut self, name: impl Into<String>) -> Self {
        self.guard.hosts.push(name.into());
        self
    }

    /// Logs each change with the user that a proxy names in this header, such as `X-Forwarded-User`, and with the address in its
    /// `X-Forwarded-For`. Default: both are ignored.
    ///
    /// The header grants no right. Anybody with the token for changes can forge it, unless all requests pass a proxy that overwrites it.
    /// The address of the direct peer is logged if the router is served with `into_make_service_with_connect_info::<SocketAddr>`.
    pub fn trust_user_header(mut self, name: impl Into<String>) -> Self {
        self.user_header = Some(name.into());
        self
    }

    /// Returns the routes. They work at any path. Mount them with `Router::nest_service`, which serves the page with and without a
    /// trailing slash. `Router::nest` serves only the path that it is given.
    pub fn router<S: Clone + Send + Sync + 'static>(self) -> Router<S> {
        api::routes(Arc::new(api::App {
            guard: self.guard,
            scopes: self.scopes,
            database: self.database,
            user_header: self.user_header,
        }))
    }
}
