//! The cluster's DNS server. It serves one name, which resolves to the current pods.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use tokio::net::UdpSocket;

/// How the server answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answers {
    /// With NXDOMAIN.
    Nothing,
    /// With one of the addresses, in turn.
    OneOf,
    All,
    /// With the addresses of pods that are gone, like a stale cache.
    Old,
}

#[derive(Debug)]
struct State {
    answers: Answers,
    addrs: Vec<Ipv4Addr>,
    /// The last addresses before the set became empty.
    old: Vec<Ipv4Addr>,
    asked: usize,
}

/// The records of a name.
#[derive(Clone, Debug)]
pub(crate) struct Records(Arc<Mutex<State>>);

const PORT: u16 = 53;
const HEADER_BYTES: usize = 12;
const A: [u8; 4] = [0, 1, 0, 1];
const NO_SUCH_NAME: u8 = 3;

impl Records {
    /// Answers for this name until the runtime ends.
    pub(crate) async fn serve(name: &str) -> Records {
        let records = Records(Arc::new(Mutex::new(State {
            answers: Answers::Nothing,
            addrs: Vec::new(),
            old: Vec::new(),
            asked: 0,
        })));
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, PORT)).await.expect("the port is free here");
        let question: Vec<u8> =
            name.split('.').flat_map(|label| [&[label.len() as u8], label.as_bytes()].concat()).chain([0]).collect();
        let served = records.clone();
        tokio::spawn(async move {
            let mut packet = [0; 512];
            while let Ok((length, from)) = socket.recv_from(&mut packet).await {
                served.answer(&socket, &question, &packet[..length], from).await;
            }
        });
        records
    }

    pub(crate) fn answer_with(&self, answers: Answers) {
        self.0.lock().expect("the lock is not poisoned").answers = answers;
    }

    pub(crate) fn set(&self, addrs: Vec<Ipv4Addr>) {
        let mut state = self.0.lock().expect("the lock is not poisoned");
        let before = std::mem::replace(&mut state.addrs, addrs);
        if state.addrs.is_empty() {
            state.old = before;
        }
    }

    /// Returns the addresses for a query of this type.
    fn addrs(&self, kind: &[u8]) -> Option<Vec<Ipv4Addr>> {
        let mut state = self.0.lock().expect("the lock is not poisoned");
        let addrs = if state.answers == Answers::Old { state.old.clone() } else { state.addrs.clone() };
        if state.answers == Answers::Nothing || addrs.is_empty() {
            return None;
        }
        if kind != A {
            return Some(Vec::new());
        }
        state.asked += 1;
        let one = addrs[state.asked % addrs.len()];
        Some(if state.answers == Answers::OneOf { vec![one] } else { addrs })
    }

    async fn answer(&self, socket: &UdpSocket, name: &[u8], packet: &[u8], from: SocketAddr) {
        let Some(question) = packet.get(HEADER_BYTES..) else { return };
        let end =
            question.iter().position(|byte| *byte == 0).map_or(question.len(), |end| (end + 5).min(question.len()));
        let question = &question[..end];
        let found = question.strip_prefix(name).and_then(|kind| self.addrs(kind));
        let failure = if found.is_some() { 0 } else { NO_SUCH_NAME };
        let addrs = found.unwrap_or_default();
        let count = u8::try_from(addrs.len()).expect("few pods");
        let mut answer = [&packet[..2], &[0x81, 0x80 | failure, 0, 1, 0, count, 0, 0, 0, 0], question].concat();
        for addr in addrs {
            // A pointer to the query's name, type A, class IN, a TTL of one second, and a length of four.
            answer.extend([0xC0, HEADER_BYTES as u8, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4]);
            answer.extend(addr.octets());
        }
        // The client may be gone.
        let _ = socket.send_to(&answer, from).await;
    }
}
