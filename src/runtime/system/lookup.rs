//! Name lookups.

use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{simulation, threads};
use crate::config::host_port::{HostPort, HostPortError};

/// Long enough for a second name server to answer, which the usual resolvers ask after 5 s.
const LOOKUP_MAX: Duration = Duration::from_secs(6);

/// Returns the addresses of a seed. It has no timeout: the system's resolver has one for each name server, and then tries the next.
pub(crate) async fn resolve(seed: &str) -> Result<Vec<SocketAddr>, String> {
    let place: HostPort = seed.parse().map_err(|error: HostPortError| error.to_string())?;
    if let Some(system) = simulation::current() {
        return system.resolve(place.host(), place.port());
    }
    let found = lookup_host((place.host(), place.port())).await.map_err(|error| error.to_string())?;
    Ok(found.collect())
}

/// Like [`resolve`] with a time limit, for a client, whose caller is waiting.
pub(crate) async fn resolve_in_time(seed: &str) -> Result<Vec<SocketAddr>, String> {
    let place: HostPort = seed.parse().map_err(|error: HostPortError| error.to_string())?;
    if let Ok(ip) = place.host().parse() {
        return Ok(vec![SocketAddr::new(ip, place.port())]);
    }
    if let Some(system) = simulation::current() {
        return system.resolve(place.host(), place.port());
    }

    // Not tokio's blocking pool: a runtime waits for that when it shuts down, so a script could not exit.
    let (sender, found) = oneshot::channel();
    let look_up = move || {
        let addrs = (place.host(), place.port()).to_socket_addrs();
        let _ = sender.send(addrs);
    };
    let spawned = threads::spawn("haulout-lookup".into(), Box::new(look_up));
    spawned.map_err(|error| format!("can't spawn a thread for the lookup: {error}"))?;
    match timeout(LOOKUP_MAX, found).await {
        Ok(Ok(found)) => found.map(Iterator::collect).map_err(|error| error.to_string()),
        _ => Err(format!("the name service has not answered within {LOOKUP_MAX:?}")),
    }
}
