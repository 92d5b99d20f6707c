//! What a login has found so far at each host and address.
//!
//! A login makes many attempts at once, and the error of any one of them would mislead: it may come from a standby, while the primary has
//! refused the password. So each attempt is recorded here, and the login's error names them all. The pool also reads this record, to tell a
//! slow login from a silent one, and to explain the timeout of a request before the login has ended.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, Weak};

use super::Traffic;
use crate::error::StoreError;
use crate::runtime::store::postgres::settings::Host;
use crate::runtime::sync::lock;

/// The most hosts and addresses that an error names.
const NAMED_MAX: usize = 16;

/// A host with one of its addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Target {
    /// The position of the host in the URL.
    pub(super) host: usize,
    /// `None` for a Unix socket, and until the name is resolved.
    pub(super) addr: Option<SocketAddr>,
}

/// The attempts of one login, in the order of the hosts in the URL. The attempts write it, and the pool reads it while they run.
#[derive(Default)]
pub(crate) struct Progress(Mutex<Vec<Entry>>);

struct Entry {
    target: Target,
    name: String,
    sockets: Vec<Weak<Traffic>>,
    /// The error of the last attempt that has failed.
    error: Option<StoreError>,
}

impl Progress {
    /// Whether a server that has not refused this login has sent anything on a socket that is still open.
    pub(crate) fn is_answered(&self) -> bool {
        let is_heard = |socket: &Weak<Traffic>| socket.upgrade().is_some_and(|traffic| traffic.heard_at().is_some());
        lock(&self.0).iter().any(|entry| entry.error.is_none() && entry.sockets.iter().any(is_heard))
    }

    /// Notes that an attempt begins. One at an address takes the place of the lookup of its host.
    pub(super) fn note_attempt(&self, host: &Host, target: Target) {
        let Target { host: at, addr } = target;
        let mut entries = lock(&self.0);
        if entries.iter().any(|entry| entry.target == target || (addr.is_none() && entry.target.host == at)) {
            return;
        }
        entries.retain(|entry| entry.target != Target { host: at, addr: None });
        let name = name_of(host, addr.map(|addr| addr.ip()));
        let position = entries.partition_point(|entry| entry.target.host <= at);
        entries.insert(position, Entry { target, name, sockets: Vec::new(), error: None });
    }

    pub(super) fn note_socket(&self, target: Target, traffic: &Arc<Traffic>) {
        if let Some(entry) = lock(&self.0).iter_mut().find(|entry| entry.target == target) {
            entry.sockets.retain(|socket| socket.strong_count() > 0);
            entry.sockets.push(Arc::downgrade(traffic));
        }
    }

    pub(super) fn note_failure(&self, target: Target, error: &StoreError) {
        if let Some(entry) = lock(&self.0).iter_mut().find(|entry| entry.target == target) {
            entry.error = Some(error.clone());
        }
    }

    /// Returns the most informative error, with the cause for each host. `silence` is the cause for one that has not answered.
    pub(crate) fn error(&self, silence: &str) -> StoreError {
        let entries = lock(&self.0);
        let error_of = |entry: &Entry| entry.error.clone().unwrap_or_else(|| StoreError::Unreachable(silence.into()));
        let mut causes = Vec::new();
        for entry in entries.iter().take(NAMED_MAX) {
            let mut error = error_of(entry);
            let whole = error.to_string();
            let cause = detail_of(&mut error).map_or(whole.as_str(), |detail| detail);
            causes.push(format!("{}: {cause}", entry.name));
        }

        let Some(mut error) = entries.iter().map(error_of).min_by_key(rank) else {
            return StoreError::Unreachable(silence.into());
        };
        let is_about_host = entries.len() > 1 || rank(&error) > 0;
        if is_about_host && let Some(detail) = detail_of(&mut error) {
            *detail = causes.join("; ").into();
        }
        error
    }
}

/// Standbys and stopped hosts are expected in a list of hosts, so any other error says more.
fn rank(error: &StoreError) -> u8 {
    match error {
        StoreError::Unreachable(_) => 2,
        StoreError::ReadOnly(_) => 1,
        _ => 0,
    }
}

/// Returns the part of a login's error that has its cause, without the advice.
fn detail_of(error: &mut StoreError) -> Option<&mut Arc<str>> {
    match error {
        StoreError::Authentication(detail)
        | StoreError::Config(detail)
        | StoreError::Database(detail)
        | StoreError::NoDatabase(detail)
        | StoreError::Permission(detail)
        | StoreError::ReadOnly(detail)
        | StoreError::Tls(detail)
        | StoreError::TooManyConnections(detail)
        | StoreError::Unreachable(detail) => Some(detail),
        _ => None,
    }
}

pub(super) fn name_of(host: &Host, ip: Option<IpAddr>) -> String {
    let name = format!("{} port {}", host.name.escape_debug(), host.port);
    match ip {
        Some(ip) if host.name.parse() != Ok(ip) => format!("{name} at {ip}"),
        _ => name,
    }
}
