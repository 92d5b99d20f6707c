use super::*;
use crate::base::hash::fmix64;
use crate::proto::crdt::{Claim, ClaimState, Desired, Record};
use crate::proto::testing::{dot, member};
use crate::proto::transport::outbox::{Batch, Outbox};
use crate::proto::wire::{Answer, Ask, Fate, Message, Verdict, encode};
use crate::proto::{Epoch, Identity, ScopeId};
use crate::spec::{ChildId, ChildSpec};

/// Returns a message of the given kind about the `n`th child of a batch, with each field perturbed by `off`.
fn message(kind: u64, n: u64, mut off: impl FnMut() -> u64) -> ScopeMessage {
    let key = ChildKey::new(ChildId::new(format!("child/{n}")).unwrap());
    let [version, own, over] = [(); 3].map(|()| dot(off(), n.wrapping_add(off())));
    let birth = version.n.wrapping_add(off());
    let over = (off() == 0).then_some(over);
    let spec = ChildSpec::raw("id", off().to_string(), vec![7; off() as usize % (2 * INLINE_SPEC_BYTES_MAX)]);
    let spec = Arc::new(spec.unwrap().spec().clone());
    let round = own.n as u32;
    let attempt = off() as u32;
    let run = off() as u32;
    match kind % 4 {
        0 => ScopeMessage::Put(key, Record { dot: version, birth, over, value: Desired { spec, run } }),
        1 => {
            let spec = (off() == 0).then_some(spec);
            ScopeMessage::Ask(Ask { key, version, birth, over, spec, round, attempt, run })
        }
        2 => {
            let verdict = if off() == 0 { Verdict::Free } else { Verdict::Busy };
            let fate = if off() == 0 { Fate::Fine } else { Fate::Gone(birth) };
            ScopeMessage::Answer(Answer { key, to: own.writer, round, attempt, verdict, asked: version, fate, run })
        }
        _ => {
            let state = if off() == 0 { ClaimState::Running } else { ClaimState::Stopping };
            let epoch = Epoch { birth, run };
            let details = (off() != 0).then(|| crate::proto::crdt::Remark::Error("refused".into()).into_details());
            let value = Owned::Claim(Claim { state, version, epoch, since_ms: off(), restarts: attempt, details });
            ScopeMessage::PutOwned(OwnedKey::claim(&key, own.writer), Record { dot: own, birth: own.n, over, value })
        }
    }
}

fn batch(push: impl FnOnce(&mut Outbox, Identity)) -> Batch {
    let to = member(1);
    let mut outbox = Outbox::default();
    push(&mut outbox, to);
    outbox.pop().unwrap()
}

/// Returns the size of messages without deltas.
fn whole_bytes(messages: impl IntoIterator<Item = ScopeMessage>) -> usize {
    let mut bytes = Vec::new();
    for message in messages {
        encode(&mut bytes, &Message::Scoped(message));
    }
    bytes.len()
}

/// Decodes each item separately, because it may be alone in its packet.
fn read(batch: &Batch) -> Vec<(ScopeId, ScopeMessage)> {
    let mut all = Vec::new();
    for (item, mut rest) in batch.items() {
        let mut last = None;
        for _ in 0..item.messages {
            let message;
            (message, rest) = postcard::take_from_bytes(rest).unwrap();
            match (message, &mut last) {
                (Message::Scoped(whole), _) => last = Some(whole),
                (Message::Delta(delta), Some(last)) => assert!(Delta::may_follow(last) && delta.turn(last)),
                (other, _) => panic!("{other:?}"),
            }
            all.push((item.scope.unwrap(), last.clone().unwrap()));
        }
        assert_eq!(rest, b"");
    }
    all
}

/// Goal: the decoded messages equal the queued ones, in scope and order. In particular, a Busy is never read as the Free before it. Method:
/// batches with wrapping numbers and occasional small or large perturbations of any field, queued in every way.
#[test]
fn deltas_lose_nothing() {
    let mut draws = (1..).map(fmix64);
    let mut off = || draws.next().filter(|draw| draw % 41 == 0).map_or(0, |draw| draw >> (draw % 64));
    let mut queued = Vec::new();
    let batch = batch(|outbox, to| {
        for n in (0..20_000u64).map(|n| n.wrapping_sub(10_007)) {
            let scope = ScopeId::of(&off().to_string());
            let message = message(n.wrapping_add(9) / 50, n, &mut off);
            queued.push((scope, message.clone()));
            match fmix64(n) % 20 {
                0 => outbox.push_together([to].into_iter(), scope, &[message]),
                1 => outbox.push_atomic(to, scope, [message].into_iter()),
                2..10 => outbox.push_to_all([to].into_iter(), scope, message),
                _ => outbox.push_scoped(to, scope, message),
            }
        }
    });
    assert!(read(&batch) == queued);
    assert!(batch.items().count() < 15_000, "too few were deltas");
}

/// Goal: deltas halve the size of a batch, and it still goes over TCP. Method: for each kind, as many messages as fit into two
/// datagrams as deltas.
#[test]
fn deltas_shorten_a_batch_that_still_goes_over_tcp() {
    for kind in 0..4 {
        let bulk = || (0..90).map(|n| message(kind, n, || 0));
        let push = |outbox: &mut Outbox, to| {
            for one in bulk() {
                outbox.push_scoped(to, ScopeId::LOWEST, one);
            }
        };
        let short = batch(push);
        let whole = whole_bytes(bulk());
        assert!(2 * short.len() < whole, "{} of {whole} bytes", short.len());
        assert!(short.is_bulk());
    }
}

/// Goal: an atomic batch stays one item, and children with different arguments are encoded as deltas too.
#[test]
fn an_atomic_batch_is_one_item() {
    let mut puts: Vec<_> = (0..500).map(|n| message(0, n, || 0)).collect();
    for (n, put) in puts.iter_mut().enumerate() {
        let ScopeMessage::Put(_, record) = put else { unreachable!() };
        Arc::make_mut(&mut record.value.spec).args = n.to_string().into();
    }
    let push = |outbox: &mut Outbox, to| outbox.push_atomic(to, ScopeId::LOWEST, puts.iter().cloned());
    let short = batch(push);
    assert!(read(&short).iter().map(|(_, put)| put).eq(&puts));
    assert!(short.items().count() == 1 && 2 * short.len() < whole_bytes(puts));
}

/// Goal: a small delta never expands to a large message.
#[test]
fn no_delta_follows_a_large_message() {
    let key = ChildKey::new(ChildId::new("id").unwrap());
    let delta = Delta { key, steps: None, args: Some(vec![0; INLINE_SPEC_BYTES_MAX + 1].into()) };
    let mut put = message(0, 1, || 0);
    assert!(!delta.turn(&mut put) && !Delta::may_follow(&put));
    let mut bytes = Vec::new();
    encode(&mut bytes, &Message::Delta(delta));
    assert_eq!(bytes[0], DELTA_TAG);
}
