use super::*;
use crate::config::key::Key;
use crate::proto::Stats;
use crate::proto::packet::{Refused, Sender};
use crate::proto::testing::member;

const CONN: ConnId = ConnId(1);
const ACCEPTED: ConnId = ConnId::accepted(1);

/// One end of an encrypted connection.
struct Side {
    links: Links,
    codec: Codec,
    out: VecDeque<Output>,
    stats: Stats,
}

impl Side {
    fn new(instance: u64) -> Self {
        let sender = Sender { instance: InstanceId::new(instance), salt: [0; 8] };
        let codec = Codec::keyed("reef", &[Key::new([1; 32])], sender);
        Side { links: Links::new(8, 1 << 20), codec, out: VecDeque::new(), stats: Stats::default() }
    }

    fn connections(&mut self) -> Connections<'_> {
        let Self { links, codec, out, stats, .. } = self;
        Connections { table: links, now: Time::ZERO, codec, out, stats }
    }

    fn frame(&self) -> Vec<u8> {
        let mut frame = Vec::new();
        self.codec.begin(&mut frame, &[]);
        frame
    }

    fn sent(&mut self) -> Vec<Vec<u8>> {
        let frames = self.out.drain(..).filter_map(|output| match output {
            Output::Frame { bytes, .. } => Some(bytes),
            _ => None,
        });
        frames.collect()
    }

    /// Decrypts the peer's first frame.
    fn greet(&mut self, conn: ConnId, frame: &[u8]) {
        let mut opened = Vec::new();
        let packet = self.codec.open(frame, self.links.binding(conn), &mut opened).expect("it is the first");
        self.links.note_first_frame(conn, packet.stamp);
    }

    /// Receives a later frame.
    fn take(&mut self, conn: ConnId, frame: &[u8]) -> Result<bool, Refused> {
        let mut opened = Vec::new();
        let packet = self.codec.open(frame, self.links.binding(conn), &mut opened)?;
        Ok(self.links.note_next_frame(conn, packet.stamp))
    }
}

/// Queues `queued` frames for another node and completes the handshake. Returns both sides, and the frames sent after the Hello.
fn after_handshake(queued: usize, dialler: StreamNonce, acceptor: StreamNonce) -> ([Side; 2], Vec<Vec<u8>>) {
    let [mut a, mut b] = [Side::new(1), Side::new(2)];
    for _ in 0..queued {
        let frame = a.frame();
        a.connections().send(member(2), frame);
    }
    assert!(a.sent().is_empty(), "nothing is sent before it is dialled");
    let hello = a.frame();
    a.connections().connected(CONN, dialler, |_, _| hello);
    let hello = a.sent();
    assert_eq!(hello.len(), 1, "what is queued waits for the other's nonce");

    b.connections().accepted(ACCEPTED, member(1).addr);
    b.greet(ACCEPTED, &hello[0]);
    b.links.awaits_proof(ACCEPTED, Purpose::Messages, dialler, acceptor);
    let welcome = b.frame();
    b.connections().answer(ACCEPTED, welcome, dialler);
    let welcome = b.sent();
    a.greet(CONN, &welcome[0]);
    a.connections().greeted(CONN, InstanceId::new(2), Purpose::Messages);
    let proof = a.frame();
    a.connections().prove(CONN, acceptor, proof);
    let frames = a.sent();
    ([a, b], frames)
}

/// Goal: frames are accepted only in order and only once, and none can be omitted. Method: a proof and three frames, each tried too early,
/// in order, and again.
#[test]
fn encrypted_frames_are_accepted_only_in_order_and_without_gaps() {
    let ([_, mut b], frames) = after_handshake(3, [1; 16], [2; 16]);
    assert_eq!(frames.len(), 4);
    for turn in 0..frames.len() {
        for (number, frame) in frames.iter().enumerate().filter(|(number, _)| *number != turn) {
            assert_eq!(b.take(ACCEPTED, frame), Err(Refused::Forged), "{number} in the turn of {turn}");
        }
        assert_eq!(b.take(ACCEPTED, &frames[turn]), Ok(true));
    }
}

/// Goal: a frame is invalid on another connection between the same nodes, and in the other direction. Method: replay it on a second
/// connection that shares one of the two nonces.
#[test]
fn encrypted_frames_are_bound_to_their_connection_and_direction() {
    let ([mut a, _], frames) = after_handshake(1, [1; 16], [2; 16]);
    let ([_, mut other], _) = after_handshake(1, [1; 16], [3; 16]);
    assert_eq!(other.take(ACCEPTED, &frames[0]), Err(Refused::Forged));
    assert_eq!(a.take(CONN, &frames[0]), Err(Refused::Forged), "sent back to where it came from");
}

/// Goal: an accepted connection is not used before the dialler's proof. Method: the acceptor sends a frame before and after the proof.
#[test]
fn an_accepted_connection_is_used_only_after_the_proof() {
    let ([_, mut b], frames) = after_handshake(1, [1; 16], [2; 16]);
    let frame = b.frame();
    b.connections().send(member(1), frame.clone());
    assert!(matches!(b.out.pop_front(), Some(Output::Connect { .. })) && b.sent().is_empty());
    let mut b = after_handshake(1, [1; 16], [2; 16]).0.into_iter().nth(1).expect("the acceptor");
    assert_eq!(b.take(ACCEPTED, &frames[0]), Ok(true));
    b.connections().greeted(ACCEPTED, InstanceId::new(1), Purpose::Messages);
    b.connections().send(member(1), frame);
    assert_eq!(b.sent().len(), 1, "on the stream that is there");
}
