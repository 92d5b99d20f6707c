//! Checks that the addresses in a store still lead to the nodes that wrote them, for the program `haulout`.
//!
//! The session of a killed node stays in the store until another node expires it. Another service may meanwhile get its address, and accept
//! the operator because both use the default cluster name and no key.

use std::net::SocketAddr;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Client;
use super::dialler::{HEAD_START, SeedError, SeedErrors, open, usable};
use super::handshake::Caller;
use crate::config::Config;
use crate::error::ConnectError;
use crate::proto::{InstanceId, ScopeId};
use crate::runtime::system::random::random;

impl Client {
    /// Returns the seeds of `config` at which one of these instances answers. The seeds must be addresses, and not names.
    ///
    /// # Errors
    /// As for [`connect`](Self::connect). The result is never empty.
    #[doc(hidden)]
    pub async fn seeds_of_instances(config: Config, instances: &[u64]) -> Result<Vec<String>, ConnectError> {
        let Config { cluster, seeds, security, .. } = usable(config)?;
        let instance = InstanceId::new(u64::from_be_bytes(random()?));
        let caller = Caller { cluster, scope: ScopeId::none(), security, instance };
        let mut visits = JoinSet::new();
        for addr in seeds.iter().filter_map(|seed| seed.parse::<SocketAddr>().ok()) {
            let opening = open(caller.clone(), addr);
            visits.spawn(async move { (addr, opening.await.map(|opened| opened.node)) });
        }

        let mut confirmed = Vec::new();
        let mut errors = SeedErrors::default();
        loop {
            let (addr, answer) = match timeout(HEAD_START, visits.join_next()).await {
                Ok(Some(Ok(visit))) => visit,
                // The address of a dead host never answers, so the slow ones are awaited only while no node has been found.
                Err(_) if confirmed.is_empty() => continue,
                _ => break,
            };
            match answer {
                Ok(Some(node)) if instances.contains(&node.get()) => confirmed.push(addr.to_string()),
                Ok(_) => {
                    let why = "the node that the store lists there has ended, and another node has its address";
                    errors.add(SeedError::new(addr, why));
                }
                Err(error) => errors.add(error),
            }
        }
        if confirmed.is_empty() {
            return Err(ConnectError::NoNode(errors.describe()));
        }
        Ok(confirmed)
    }
}
