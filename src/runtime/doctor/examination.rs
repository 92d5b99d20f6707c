//! The checks of one remote address: their order, and the meaning of each result.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::timeout;

use super::endpoint::{Endpoint, QUESTION_BYTES_MIN};
use super::responder::Request;
use super::{Check, Finding, Outcome};
use crate::proto::packet::refusal_hint::RefusalHint;
use crate::proto::packet::{Binding, DATAGRAM_BYTES_MAX, Refused, Turn};
use crate::proto::placement;
use crate::proto::wire::{Hello, Message, Protocol, Purpose, TableState, Welcome};
use crate::runtime::net::framed::FramedConnection;

/// How long an answer to the handshake may take.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);

/// How long the peer may take to examine this host: enough for all its checks to time out.
const RETURN_MAX: Duration = Duration::from_secs(45);

/// The number of probes before UDP counts as blocked. With four probes and 20 % loss, all round trips would fail once in 130 times.
const ATTEMPTS: usize = 5;

/// The number of probes for each size, in the search for the largest one.
const SIZE_ATTEMPTS: usize = 2;

/// The precision of that search.
const SIZE_STEP_BYTES: usize = 16;

/// The findings for one address.
pub(super) struct Examined {
    pub(super) findings: Vec<Finding>,
    /// The members that the peer reported.
    pub(super) members: Vec<SocketAddr>,
}

/// How far the TCP checks got.
enum Visit {
    /// The connection failed.
    Unreached,
    /// The handshake failed.
    Refused,
    /// A node, or a doctor in its place, completed the handshake.
    Welcomed { connection: FramedConnection, turn: Turn, members: Vec<SocketAddr> },
}

/// Examines one address. With `wants_return`, asks the peer to examine this host too.
pub(super) async fn examine(endpoint: &Endpoint, addr: SocketAddr, wants_return: bool) -> Examined {
    let mut notes = Notes { way: format!("to {addr}"), findings: Vec::new() };
    let visit = visit(endpoint, addr, &mut notes).await;
    examine_datagrams(endpoint, addr, &visit, &mut notes).await;
    let mut members = Vec::new();
    if let Visit::Welcomed { connection, turn, members: listed } = visit {
        members = listed;
        if wants_return {
            notes.findings.extend(examined_by(endpoint, addr, connection, turn).await);
        }
    }
    Examined { findings: notes.findings, members }
}

/// Collects the findings for one address.
struct Notes {
    way: String,
    findings: Vec<Finding>,
}

impl Notes {
    fn add(&mut self, check: Check, outcome: Outcome, detail: impl Into<String>) {
        self.findings.push(Finding::new(check, outcome, self.way.clone(), detail));
    }
}

async fn visit(endpoint: &Endpoint, addr: SocketAddr, notes: &mut Notes) -> Visit {
    let mut connection = match FramedConnection::dial(addr).await {
        Ok(connection) => connection,
        Err(error) => {
            notes.add(Check::Tcp, Outcome::Failed, explain_dial_error(addr, &error));
            notes.add(Check::Handshake, Outcome::Skipped, "there is no connection for a handshake");
            return Visit::Unreached;
        }
    };
    notes.add(Check::Tcp, Outcome::Passed, "its port accepts connections");

    match timeout(HANDSHAKE_MAX, shake_hands(endpoint, &mut connection)).await {
        Ok(Ok((welcome, turn))) => {
            let is_there = |state| matches!(state, TableState::Alive | TableState::Suspect);
            let there = welcome.table.iter().filter(|entry| is_there(entry.state));
            let members: Vec<_> = there.map(|entry| entry.identity.addr).collect();
            let name = &welcome.name;
            let who = match members.len() {
                0 => format!("{name:?} is served by another doctor"),
                count => format!("{name:?} knows {count} live members, including itself"),
            };
            notes.add(Check::Handshake, Outcome::Passed, who);
            Visit::Welcomed { connection, turn, members }
        }
        Ok(Err(why)) => {
            notes.add(Check::Handshake, Outcome::Failed, why);
            Visit::Refused
        }
        Err(_) => {
            let limit = HANDSHAKE_MAX.as_secs();
            let why = format!("no answer within {limit} s: the port belongs to another program, or the node hangs");
            notes.add(Check::Handshake, Outcome::Failed, why);
            Visit::Refused
        }
    }
}

fn explain_dial_error(addr: SocketAddr, error: &io::Error) -> String {
    let port = addr.port();
    match error.kind() {
        io::ErrorKind::ConnectionRefused => {
            format!(
                "its port refuses connections: start the node or haulout doctor serve there, or open port {port} for TCP"
            )
        }
        io::ErrorKind::TimedOut => {
            format!("no answer: check that the host is up, and open port {port} for TCP in all firewalls")
        }
        _ => format!("no connection: {error}"),
    }
}

/// Returns the peer's Welcome and the binding of the following frames, or an error with its remedy.
async fn shake_hands(endpoint: &Endpoint, connection: &mut FramedConnection) -> Result<(Welcome, Turn), String> {
    let ended = |error: Option<io::Error>| {
        let why = error.map_or("it closed the connection without an answer".to_owned(), |error| error.to_string());
        format!("{why}: the port belongs to another program, or to an incompatible version")
    };
    let nonce = endpoint.stream_nonce();
    let hello = Message::Hello(Hello {
        cluster: endpoint.cluster.clone(),
        placement: placement::fingerprint(),
        name: endpoint.name.clone(),
        purpose: Purpose::Examine,
        nonce,
    });
    let messages = (hello, Message::Protocol(Protocol::CURRENT));
    connection.send(&endpoint.packet(&messages, 0, Binding::Hello)).await.map_err(|error| ended(Some(error)))?;

    let frame = connection.next().await.map_err(|error| ended(Some(error)))?.ok_or_else(|| ended(None))?;
    if let Some(hint) = RefusalHint::from_frame(&frame) {
        return Err(hint.explain());
    }
    match endpoint.read(&frame, Binding::Welcome(nonce)) {
        Ok((_, Message::Welcome(welcome))) => {
            let turn = Turn { dialler: nonce, acceptor: welcome.nonce, number: 0 };
            Ok((welcome, turn))
        }
        Ok((_, Message::Refuse(refusal))) => Err(refusal.explain(&endpoint.cluster)),
        Err(Refused::UnknownKey) => {
            Err("it encrypts with a key that this node's keyring lacks: add a key to all nodes before you make it the first".into())
        }
        Ok(_) | Err(_) => Err(ended(None)),
    }
}

async fn examine_datagrams(endpoint: &Endpoint, addr: SocketAddr, visit: &Visit, notes: &mut Notes) {
    let port = addr.port();
    let small = endpoint.ask(addr, QUESTION_BYTES_MIN, ATTEMPTS).await;
    let answer = match small {
        Ok(Some(answer)) => answer,
        Ok(None) if matches!(visit, Visit::Refused) => {
            let why = "a node that refuses the handshake answers no datagrams: fix that first";
            notes.add(Check::Udp, Outcome::Skipped, why);
            return;
        }
        Ok(None) => {
            let why = format!(
                "no answer to {ATTEMPTS} datagrams: open port {port} for UDP in both directions, in all firewalls"
            );
            notes.add(Check::Udp, Outcome::Failed, why);
            return;
        }
        Err(error) => {
            notes.add(Check::Udp, Outcome::Failed, format!("sending failed: {error}"));
            return;
        }
    };
    let millis = answer.round_trip.as_secs_f64() * 1e3;
    notes.add(Check::Udp, Outcome::Passed, format!("{QUESTION_BYTES_MIN} bytes there and back in {millis:.1} ms"));

    match endpoint.ask(addr, DATAGRAM_BYTES_MAX, ATTEMPTS).await {
        Ok(Some(_)) => notes.add(Check::Size, Outcome::Passed, format!("{DATAGRAM_BYTES_MAX} bytes there and back")),
        Ok(None) => {
            let largest = largest_that_passes(endpoint, addr).await;
            let why = format!(
                "datagrams of {DATAGRAM_BYTES_MAX} bytes are lost, those of about {largest} bytes arrive: a tunnel on \
                 the way drops long packets; raise its MTU to 1,450 or more, or let it pass fragments"
            );
            notes.add(Check::Size, Outcome::Failed, why);
        }
        Err(error) => {
            let why =
                format!("this host can't send {DATAGRAM_BYTES_MAX} bytes: {error}; raise the MTU of its interface");
            notes.add(Check::Size, Outcome::Failed, why);
        }
    }

    let side = if answer.ahead_ms >= 0 { "ahead of" } else { "behind" };
    notes.add(Check::Clock, Outcome::Passed, format!("{} ms {side} this host", answer.ahead_ms.abs()));
}

/// Finds the largest datagram size that passes, by bisection.
async fn largest_that_passes(endpoint: &Endpoint, addr: SocketAddr) -> usize {
    let mut passes = QUESTION_BYTES_MIN;
    let mut fails = DATAGRAM_BYTES_MAX;
    while fails - passes > SIZE_STEP_BYTES {
        let bytes = passes.midpoint(fails);
        match endpoint.ask(addr, bytes, SIZE_ATTEMPTS).await {
            Ok(Some(_)) => passes = bytes,
            Ok(None) | Err(_) => fails = bytes,
        }
    }
    passes
}

/// Asks the peer to examine this host. Only a doctor does that.
async fn examined_by(
    endpoint: &Endpoint,
    addr: SocketAddr,
    mut connection: FramedConnection,
    turn: Turn,
) -> Vec<Finding> {
    let way = format!("from {addr}");
    let skipped = |why: &str| vec![Finding::new(Check::Return, Outcome::Skipped, way.clone(), why)];
    if !endpoint.has_port {
        return skipped("the local node holds its port, so this host can't be examined from there while it runs");
    }
    let request = endpoint.packet(&Request::ExamineMe, 0, Binding::Dialled(turn));
    let answer = async {
        connection.send(&request).await?;
        connection.next().await
    };
    match timeout(RETURN_MAX, answer).await {
        Ok(Ok(Some(frame))) => match endpoint.read::<Vec<Finding>>(&frame, Binding::Accepted(turn)) {
            Ok((_, findings)) => findings.into_iter().map(|finding| sanitized(finding, &way)).collect(),
            Err(_) => skipped("its findings can't be read: run the same version on both sides"),
        },
        Ok(_) => skipped("a node runs there, and nodes make no checks: run haulout doctor serve in its place"),
        Err(_) => skipped("it sent no findings: see its own output"),
    }
}

/// Removes control characters from a remote finding, so that it prints as one line.
fn sanitized(finding: Finding, way: &str) -> Finding {
    let detail = finding.detail.chars().filter(|char| !char.is_control()).collect();
    Finding { way: way.to_owned(), detail, ..finding }
}
