//! Calls the user's function for a password, without letting it hold up the store's thread.

use std::pin::Pin;
use std::sync::Arc;

use tokio::runtime::Handle;

use crate::error::BoxError;

type Fetch = dyn Fn() -> Pin<Box<dyn Future<Output = Result<String, BoxError>>>> + Send + Sync;

/// The function that was passed to [`StoreBuilder::password`](super::StoreBuilder::password).
#[derive(Clone)]
#[cfg_attr(not(feature = "postgres-no-provider"), allow(dead_code, reason = "only PostgreSQL has logins"))]
pub(super) struct Password {
    fetch: Arc<Fetch>,
    /// The runtime in which the store was opened.
    pub(super) runtime: Option<Handle>,
}

impl Password {
    pub(super) fn new<F, E>(fetch: impl Fn() -> F + Send + Sync + 'static) -> Password
    where
        F: Future<Output = Result<String, E>> + 'static,
        E: Into<BoxError>,
    {
        let fetch: Arc<Fetch> = Arc::new(move || {
            let password = fetch();
            Box::pin(async { password.await.map_err(Into::into) })
        });
        Password { fetch, runtime: None }
    }

    /// Polls the function on a thread of its own, in the context of the user's runtime. So it may block, and it needs no free worker.
    #[cfg(feature = "postgres-no-provider")]
    pub(super) async fn fetch(&self, patience: std::time::Duration) -> Result<String, Arc<str>> {
        let Password { fetch, runtime } = self.clone();
        let (mut sender, password) = tokio::sync::oneshot::channel();
        tokio::task::spawn_blocking(move || {
            let call = async {
                tokio::select! {
                    password = fetch() => {
                        let _ = sender.send(password.map_err(|error| error.to_string()));
                    }
                    () = sender.closed() => {}
                }
            };
            match runtime {
                Some(runtime) => runtime.block_on(call),
                None => {
                    let _ = super::worker::block_on(call);
                }
            }
        });

        match tokio::time::timeout(patience, password).await {
            // Files and the output of commands usually end with a line break.
            Ok(Ok(password)) => Ok(password?.trim_end_matches(['\r', '\n']).to_owned()),
            Ok(Err(_)) => Err("it panicked".into()),
            Err(_) => Err("it did not return within connect_timeout".into()),
        }
    }
}
