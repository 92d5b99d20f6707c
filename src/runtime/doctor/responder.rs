//! Answers the checks of other doctors as a node would, but never lets a node take this process for a member.
//!
//! An examination is requested and answered on one connection, and its frames are bound to that connection. A replayed request therefore
//! can't trigger one.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Finding;
use super::endpoint::Endpoint;
use super::examination::examine;
use crate::proto::packet::refusal_hint::RefusalHint;
use crate::proto::packet::{Binding, Turn};
use crate::proto::wire::{Message, Purpose, Welcome};
use crate::runtime::net::framed::FramedConnection;

/// The limit of concurrent connections: more than the operators of one cluster need.
const VISITS_MAX: usize = 64;

/// The time limit of a connection: enough to examine the peer, with all timeouts.
const VISIT_MAX: Duration = Duration::from_mins(1);

/// The largest datagram that the network can carry.
const DATAGRAM_BYTES_MAX: usize = 64 * 1024;

/// A request to a doctor, after the handshake. A node closes the connection before that.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Examine the sender at its advertised address, and reply with the findings.
    ExamineMe,
}

/// Answers checks for as long as it is polled.
pub(super) async fn respond(
    endpoint: &Arc<Endpoint>,
    listener: Option<TcpListener>,
    found: mpsc::UnboundedSender<Finding>,
) {
    let mut visits = JoinSet::new();
    let mut scratch = vec![0; DATAGRAM_BYTES_MAX];
    let listener = listener.and_then(|listener| tokio::net::TcpListener::from_std(listener).ok());
    loop {
        tokio::select! {
            received = endpoint.datagrams.recv_from(&mut scratch) => {
                if let Ok((length, from)) = received
                    && let Some(answer) = endpoint.take_datagram(&scratch[..length])
                {
                    // The peer retries if this is lost.
                    let _ = endpoint.datagrams.send_to(&answer, from).await;
                }
            }
            Some((stream, _)) = accept(listener.as_ref()), if visits.len() < VISITS_MAX => {
                let visit = host(endpoint.clone(), stream, found.clone());
                visits.spawn(async move {
                    let _ = timeout(VISIT_MAX, visit).await;
                });
            }
            Some(_) = visits.join_next() => {}
        }
    }
}

async fn accept(listener: Option<&tokio::net::TcpListener>) -> Option<(TcpStream, SocketAddr)> {
    match listener {
        Some(listener) => listener.accept().await.ok(),
        None => std::future::pending().await,
    }
}

/// Serves one connection, and closes it on any unexpected message.
async fn host(endpoint: Arc<Endpoint>, stream: TcpStream, found: mpsc::UnboundedSender<Finding>) -> Option<()> {
    let mut connection = FramedConnection::accepted(stream);
    let frame = connection.next().await.ok()??;
    let (visitor, hello) = match endpoint.read(&frame, Binding::Hello) {
        // A node that connects must not take this for a member.
        Ok((visitor, Message::Hello(hello))) if hello.purpose == Purpose::Examine => (visitor, hello),
        Ok(_) => return None,
        Err(refused) => {
            let hint = RefusalHint::about(refused, false)?;
            return connection.send(&hint.to_frame()).await.ok();
        }
    };

    let nonce = endpoint.stream_nonce();
    let misfit = hello.misfit(&endpoint.cluster);
    let is_over = misfit.is_some();
    let answer = match misfit {
        Some(refusal) => Message::Refuse(refusal),
        None => Message::Welcome(Welcome { name: endpoint.name.clone(), table: Vec::new(), nonce }),
    };
    connection.send(&endpoint.packet(&answer, 0, Binding::Welcome(hello.nonce))).await.ok()?;
    if is_over {
        return None;
    }

    let turn = Turn { dialler: hello.nonce, acceptor: nonce, number: 0 };
    let frame = connection.next().await.ok()??;
    // The frame is bound to this connection, so it is not a replay.
    let (_, Request::ExamineMe) = endpoint.read(&frame, Binding::Dialled(turn)).ok()?;
    let examined = examine(&endpoint, visitor.addr, false).await;
    for finding in &examined.findings {
        // Fails only if nobody prints the findings.
        let _ = found.send(finding.clone());
    }
    connection.send(&endpoint.packet(&examined.findings, 0, Binding::Accepted(turn))).await.ok()
}
