//! A sample of each message, named after its type and variant.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use haulout::proto::crdt::comparison::SeenStep;
use haulout::proto::crdt::replica::{Record, Span};
use haulout::proto::crdt::trie::Sums;
use haulout::proto::crdt::{
    ChildKey, Claim, ClaimState, Desired, KindSet, MemberRecord, MemberStore, Owned, OwnedKey, Place, Ranges, Remark,
};
use haulout::proto::transport::state_transfer::{Chunk, Missing, Receipt};
use haulout::proto::wire::evidence::{Batch, Down, DownCause, DownReport, Release, SuspectReport, Suspicion};
use haulout::proto::wire::preferences::{BUCKETS, Load, LoadDetails, Mover, NodeLoad, Preference, PreferenceReport};
use haulout::proto::wire::{
    Answer, Ask, Delta, Exchange, Fate, Hello, Members, Message, Opening, Protocol, Purpose, Refusal, Report,
    ScopeMessage, Snap, Status, Step, TableEntry, TableState, Turn, Verdict, Welcome,
};
use haulout::proto::{Dot, Epoch, Identity, InstanceId, ScopeId};
use haulout::{ChildId, ChildSpec, Kind, Outcome, Restart, Shutdown};

/// The name of a variant, and a sample message.
pub(crate) type Sample = (&'static str, Message);

pub(crate) fn identity(number: u8) -> Identity {
    let addr = SocketAddr::from(([10, 0, 0, number], 7946));
    Identity { addr, bump: number.into(), instance: InstanceId::new(u64::from(number) << 56 | 9) }
}

pub(crate) fn scope() -> ScopeId {
    ScopeId::of("scope")
}

fn dot(n: u64) -> Dot {
    Dot { writer: identity(2).instance, n }
}

fn key() -> ChildKey {
    ChildKey::new(ChildId::new("sample").expect("an id"))
}

fn long_key() -> ChildKey {
    ChildKey::new(ChildId::new("a child whose name is too long to be kept inline").expect("an id"))
}

fn kind() -> Kind {
    Kind::new("kind").expect("a kind")
}

fn desired(restart: Restart, shutdown: Shutdown) -> Record<Desired> {
    let spec = ChildSpec::raw("sample", "kind", vec![1, 2, 3]).expect("a spec").restart(restart).shutdown(shutdown);
    Record {
        dot: dot(300),
        birth: 301,
        over: Some(dot(299)),
        value: Desired { spec: Arc::new(spec.spec().clone()), run: 2 },
    }
}

fn plain() -> Record<Desired> {
    desired(Restart::default(), Shutdown::default())
}

fn member_record() -> Arc<MemberRecord> {
    Arc::new(MemberRecord {
        name: "seal-1".into(),
        weight: 100,
        kinds: vec![kind()],
        labels: vec![("zone".into(), "a".into())],
        version: "1.2.3".into(),
        settled: true,
        joined: u64::MAX,
        draining: false,
        left: true,
        ..MemberRecord::default()
    })
}

/// Returns a record with every fact. With many labels, it does not fit into the form of the previous release.
fn member_with_facts(labels: usize) -> Arc<MemberRecord> {
    let kinds: KindSet = postcard::from_bytes(&[1, 1]).expect("the set of the first kind");
    Arc::new(MemberRecord {
        labels: vec![("z".into(), String::new()); labels],
        draining: true,
        protocol: 3,
        has_quarantine: true,
        store: Some(MemberStore { id: 7, has_lease: true, is_backfilling: false, is_failing: true }),
        startup_hash: 8,
        contested: Some(9),
        place: Place::Taken("seal-0".into()),
        is_drained: true,
        leave_stage: Some(-1),
        is_lingering: true,
        is_flapping: true,
        version_appeared: Some(10),
        permit_waiters: Some(11),
        aliases: Some(vec![(0, 0)]),
        actors: kinds.clone(),
        loading: kinds.clone(),
        blamed: kinds.clone(),
        confirmed: kinds.clone(),
        proven: kinds,
        ..Arc::unwrap_or_clone(member_record())
    })
}

/// Returns a claim of a later release: it has the tagged form, with a remark and an unknown field.
fn tagged_claim() -> Record<Owned> {
    let plain = claim(ClaimState::Running);
    let Owned::Claim(Claim { state, version, epoch, since_ms, restarts, .. }) = plain.value else { unreachable!() };
    let fields: &[u8] = &[1, 3, 1, 2, 3, 99, 1, 7];
    let encoded = postcard::to_vec(&(5_u8, state, version, epoch, since_ms, restarts, fields)).expect("plain data");
    Record { value: Owned::Claim(postcard::from_bytes(&encoded).expect("a claim")), ..plain }
}

fn member() -> Record<Owned> {
    Record { dot: dot(1), birth: 1, over: None, value: Owned::Member(member_record()) }
}

fn claim(state: ClaimState) -> Record<Owned> {
    let epoch = Epoch { birth: 301, run: 3 };
    let details = Some(Remark::Error("connection refused".into()).into_details());
    let claim = Claim { state, version: dot(300), epoch, since_ms: 1_735_689_600_000, restarts: 2, details };
    Record { dot: dot(7), birth: 8, over: Some(dot(6)), value: Owned::Claim(claim) }
}

fn ranges() -> Ranges {
    let mut ranges = Ranges::default();
    for n in [1, 2, 3, 70_000, u64::MAX] {
        ranges.insert(n);
    }
    ranges
}

fn hello(purpose: Purpose) -> Message {
    Message::Hello(Hello {
        cluster: "reef".into(),
        placement: 0x0123_4567_89ab_cdef,
        name: "seal-1".into(),
        purpose,
        nonce: [7; 16],
    })
}

fn table(state: TableState) -> Vec<TableEntry> {
    vec![TableEntry { identity: identity(1), incarnation: 5, state }]
}

fn ask() -> Ask {
    let Record { dot, birth, over, value } = plain();
    Ask { key: key(), version: dot, birth, over, spec: Some(value.spec), round: 4, attempt: 1, run: value.run }
}

fn answer(verdict: Verdict, fate: Fate) -> ScopeMessage {
    let to = identity(1).instance;
    ScopeMessage::Answer(Answer { key: key(), to, round: 4, attempt: 1, verdict, asked: dot(300), fate, run: 2 })
}

fn sums() -> Sums {
    Sums(std::array::from_fn(|branch| if branch % 5 == 0 { u64::MAX - branch as u64 } else { 0 }))
}

fn step() -> Step {
    Step { nodes: vec![(1, 15, sums())], list: vec![(2, 255), (3, 4_095)] }
}

fn seen() -> SeenStep {
    let told = || vec![(identity(2).instance, ranges())];
    SeenStep { nodes: vec![(1, 3, sums())], told: vec![(2, 17, told())], corrected: told(), more: true }
}

fn turn() -> Box<Turn> {
    Box::new(Turn { seen: seen(), records: step() })
}

fn snap() -> Box<Snap> {
    Box::new(Snap { top: 301, depth: 2, turn: *turn() })
}

/// Every sample.
pub(crate) fn samples() -> Vec<Sample> {
    let mut samples = of_members();
    let scoped = |(name, message)| (name, Message::Scoped(message));
    samples.extend(of_scopes().into_iter().map(scoped));
    samples.extend(of_values().into_iter().map(scoped));
    samples
        .extend(of_exchanges().into_iter().map(|(name, step)| (name, Message::Scoped(ScopeMessage::Exchange(step)))));
    samples
}

fn of_members() -> Vec<Sample> {
    let inner = postcard::to_vec(&Message::Probe(7)).expect("a message");
    vec![
        ("Message::Hello", hello(Purpose::Messages)),
        ("Purpose::Messages", hello(Purpose::Messages)),
        ("Purpose::Join", hello(Purpose::Join)),
        ("Purpose::Watch", hello(Purpose::Watch)),
        ("Purpose::Examine", hello(Purpose::Examine)),
        ("Purpose::Calls", hello(Purpose::Calls)),
        ("Purpose::Client", hello(Purpose::Client(scope()))),
        (
            "Message::Welcome",
            Message::Welcome(Welcome { name: "seal-2".into(), nonce: [8; 16], table: table(TableState::Alive) }),
        ),
        ("Message::Refuse", Message::Refuse(Refusal::Cluster("reef".into()))),
        ("Refusal::Cluster", Message::Refuse(Refusal::Cluster("reef".into()))),
        ("Refusal::Placement", Message::Refuse(Refusal::Placement)),
        (
            "Refusal::Name",
            Message::Refuse(Refusal::Name("seal-1".into(), "[fd00::5]:7946".parse().expect("an address"))),
        ),
        ("Refusal::Full", Message::Refuse(Refusal::Full)),
        ("Refusal::Scope", Message::Refuse(Refusal::Scope)),
        ("Refusal::NotReady", Message::Refuse(Refusal::NotReady)),
        ("Refusal::Protocol", Message::Refuse(Refusal::Protocol(Protocol(300)))),
        ("Message::Suspected", Message::Suspected(identity(1), 5)),
        ("Message::YouAreDown", Message::YouAreDown(identity(1), 70_000)),
        ("Message::TableRequest", Message::TableRequest),
        ("Message::Table", Message::Table(table(TableState::Alive))),
        ("TableState::Alive", Message::Table(table(TableState::Alive))),
        ("TableState::Suspect", Message::Table(table(TableState::Suspect))),
        ("TableState::Down", Message::Table(table(TableState::Down))),
        (
            "Message::Members",
            Message::Members(Members { active: u64::MAX, gone: 3, recent: vec![identity(1), identity(2)] }),
        ),
        ("Message::Relay", Message::Relay(identity(3), inner.clone())),
        ("Message::Relayed", Message::Relayed(identity(3), inner)),
        ("Message::Unwatch", Message::Unwatch),
        ("Message::Probe", Message::Probe(300)),
        ("Message::Echo", Message::Echo(300)),
        ("Message::Look", Message::Look(300, identity(2))),
        ("Message::Looked", Message::Looked(300, true)),
        ("Message::Heartbeat", Message::Heartbeat(2_500)),
        ("Message::Silent", Message::Silent(identity(1), 5)),
        ("Message::Lives", Message::Lives(identity(1), 5)),
        ("Message::Roots", Message::Roots([(scope(), 7), (ScopeId::of("other"), u64::MAX)].into_iter().collect())),
        ("Message::LastRoots", Message::LastRoots([(scope(), 7)].into_iter().collect())),
        ("Message::Scope", Message::Scope(scope())),
        ("Message::Scoped", Message::Scoped(ScopeMessage::StatusRequest)),
        ("Message::Rumour", Message::Rumour(300)),
        ("Message::Challenge", Message::Challenge(300)),
        ("Message::Proof", Message::Proof(300)),
        ("Message::Examine", Message::Examine(300)),
        ("Message::Examined", Message::Examined(300, 1_735_689_600_000)),
        ("Message::CallBack", Message::CallBack(300)),
        ("Message::Settled", Message::Settled(true)),
        ("Message::Delta", Message::Delta(Delta { key: key(), steps: Some([1, -2, 300]), args: Some("a".into()) })),
        ("Message::Capabilities", Message::Capabilities(0b11)),
        ("Message::CheckCalls", Message::CheckCalls(7)),
        ("Message::CallsServed", Message::CallsServed(7)),
        ("Message::Protocol", Message::Protocol(Protocol(300))),
    ]
}

fn of_scopes() -> Vec<(&'static str, ScopeMessage)> {
    let lead = ScopeMessage::Lead { version: 1, echo: 0, record: Some(Box::new(member())) };
    vec![
        ("ScopeMessage::Lead", lead),
        ("ScopeMessage::Put", ScopeMessage::Put(long_key(), plain())),
        ("ScopeMessage::PutDirect", ScopeMessage::PutDirect(key(), plain())),
        ("ScopeMessage::Del", ScopeMessage::Del { key: key(), dot: dot(300), birth: 301, direct: true }),
        ("ScopeMessage::Ack", ScopeMessage::Ack(key(), dot(300))),
        ("ScopeMessage::PutOwned", ScopeMessage::PutOwned(OwnedKey::member(identity(2).instance), member())),
        ("ScopeMessage::DelOwned", ScopeMessage::DelOwned(OwnedKey::claim(&key(), identity(2).instance), dot(7))),
        ("ScopeMessage::Ask", ScopeMessage::Ask(ask())),
        ("ScopeMessage::Answer", answer(Verdict::Free, Fate::Fine)),
        ("ScopeMessage::StatusRequest", ScopeMessage::StatusRequest),
        ("ScopeMessage::Status", ScopeMessage::Status(Status::Settled)),
        ("ScopeMessage::Find", ScopeMessage::Find(9, key())),
        ("ScopeMessage::Found", ScopeMessage::Found(9, key(), Some(plain()))),
        ("ScopeMessage::Exchange", ScopeMessage::Exchange(Exchange::More { session: 1 })),
        ("ScopeMessage::Succeed", ScopeMessage::Succeed),
        ("ScopeMessage::Absent", ScopeMessage::Absent { record: member_record(), ago: Duration::from_millis(1_500) }),
        ("ScopeMessage::Inquiry", ScopeMessage::Inquiry(9, key())),
        ("ScopeMessage::Report", ScopeMessage::Report(9, key(), Report::Unknown)),
        ("ScopeMessage::Wanted", ScopeMessage::Wanted(key(), 2)),
        ("ScopeMessage::StateChunk", chunk(Chunk::Bytes { len: 300, offset: 200, bytes: vec![1, 2].into() })),
        ("Chunk::Missing", chunk(Chunk::Missing(Missing::Lost))),
        ("Missing::Counted", chunk(Chunk::Missing(Missing::Counted))),
        ("Missing::Unsaved", chunk(Chunk::Missing(Missing::Unsaved))),
        ("ScopeMessage::StateReceipt", receipt(Receipt::Partial(200))),
        ("Receipt::Complete", receipt(Receipt::Complete)),
        ("ScopeMessage::DelIdle", ScopeMessage::DelIdle { key: key(), dot: plain().dot, birth: 3 }),
        ("ScopeMessage::Offer", ScopeMessage::Offer(key())),
        ("ScopeMessage::Downs", down(DownCause::Node)),
        ("DownCause::Returned", down(DownCause::Returned)),
        ("DownCause::Child", down(DownCause::Child)),
        ("DownCause::Shared", down(DownCause::Shared)),
        ("DownCause::Leave", down(DownCause::Leave)),
        ("ScopeMessage::Suspects", suspect(Release::None)),
        ("Release::Operator", suspect(Release::Operator)),
        ("Release::Work", suspect(Release::Work)),
        ("ScopeMessage::WantedWithin", ScopeMessage::WantedWithin(key(), 4_995)),
        ("ScopeMessage::Overloaded", ScopeMessage::Overloaded(key(), Dot { writer: InstanceId::new(7), n: 3 })),
        ("ScopeMessage::Follow", ScopeMessage::Follow(key())),
        ("ScopeMessage::Preferences", preference(Mover::Operator)),
        ("Mover::Balancer", preference(Mover::Balancer)),
        ("ScopeMessage::PreferencesHeld", ScopeMessage::PreferencesHeld(9)),
        ("ScopeMessage::PreferenceSums", ScopeMessage::PreferenceSums { sums: Box::new([3; BUCKETS]), is_reply: true }),
        ("ScopeMessage::Load", node_load()),
        ("ScopeMessage::LoadDetails", load_details()),
        ("ScopeMessage::OldLoads", ScopeMessage::OldLoads(vec![(key(), Load::new(3.0))])),
        ("ScopeMessage::FindSession", ScopeMessage::FindSession),
        ("ScopeMessage::SessionFound", ScopeMessage::SessionFound),
    ]
}

fn preference(mover: Mover) -> ScopeMessage {
    let writer = InstanceId::new(7);
    let preference =
        Preference { place: Some("b".into()), by: "ann".into(), version: Dot { writer, n: 3 }, clock: 4, writer };
    let report = PreferenceReport { key: key(), mover, preference, age: Duration::from_secs(5), unused_for: None };
    ScopeMessage::Preferences { token: Some(9), reports: vec![report] }
}

fn node_load() -> ScopeMessage {
    let gives = vec![(InstanceId::new(7), Load::new(0.5))];
    ScopeMessage::Load(NodeLoad { load: Load::new(3.0), floor: Load::new(1.0), accepts: true, gives })
}

fn load_details() -> ScopeMessage {
    ScopeMessage::LoadDetails(LoadDetails { unshown: Load::new(0.5), vacant_places: vec![(9, Duration::from_secs(4))] })
}

fn down(cause: DownCause) -> ScopeMessage {
    let down =
        Down { instance: identity(3).instance, name: 4, service: 5, cause, clock: 6, children: vec![key().hash()] };
    ScopeMessage::Downs(vec![DownReport { down, ago: Duration::from_millis(1_500) }])
}

fn suspect(release: Release) -> ScopeMessage {
    let suspicion = Suspicion {
        crashes: 4,
        is_confirmed: true,
        convictions: 1,
        release,
        batch: Batch { crashed: identity(3).instance, index: 2 },
        names: vec![5],
        first_clock: 6,
        version: dot(7),
        services: vec![8],
        trial: Duration::from_secs(30),
    };
    let tried = Some((identity(2).instance, Duration::from_secs(2)));
    ScopeMessage::Suspects(vec![SuspectReport { key: key(), suspicion, crashed_ago: Duration::from_secs(9), tried }])
}

fn chunk(chunk: Chunk) -> ScopeMessage {
    ScopeMessage::StateChunk { key: key(), version: plain().dot, epoch: Epoch { birth: 3, run: 2 }, chunk }
}

fn receipt(receipt: Receipt) -> ScopeMessage {
    ScopeMessage::StateReceipt(key(), Epoch { birth: 3, run: 2 }, receipt)
}

fn of_values() -> Vec<(&'static str, ScopeMessage)> {
    let put = |restart, shutdown| ScopeMessage::Put(key(), desired(restart, shutdown));
    let stop = Shutdown::default();
    let completed = |outcome| ScopeMessage::Report(9, key(), Report::Completed(Epoch { birth: 2, run: 3 }, outcome));
    let claimed = |state| ScopeMessage::PutOwned(OwnedKey::claim(&key(), identity(2).instance), claim(state));
    vec![
        ("Verdict::Free", answer(Verdict::Free, Fate::Fine)),
        ("Verdict::Busy", answer(Verdict::Busy, Fate::Fine)),
        ("Fate::Fine", answer(Verdict::Free, Fate::Fine)),
        ("Fate::Gone", answer(Verdict::Free, Fate::Gone(302))),
        ("Fate::Replaced", answer(Verdict::Free, Fate::Replaced)),
        ("Status::Absent", ScopeMessage::Status(Status::Absent)),
        ("Status::Unsettled", ScopeMessage::Status(Status::Unsettled)),
        ("Status::Settled", ScopeMessage::Status(Status::Settled)),
        ("Report::Live", ScopeMessage::Report(9, key(), Report::Live(Dot { writer: identity(2).instance, n: 300 }))),
        ("Report::Completed", completed(Outcome::Success)),
        ("Outcome::Error", completed(Outcome::Error("why".into()))),
        ("Outcome::Panic", completed(Outcome::Panic("why".into()))),
        ("Outcome::Stopped", completed(Outcome::Stopped)),
        ("Outcome::Aborted", completed(Outcome::Aborted)),
        ("Restart::Permanent", put(Restart::Permanent, stop)),
        ("Restart::Transient", put(Restart::Transient, stop)),
        ("Restart::Temporary", put(Restart::Temporary, stop)),
        ("Shutdown::Timeout", put(Restart::Permanent, Shutdown::Timeout(Duration::from_millis(1_500)))),
        ("Shutdown::Brutal", put(Restart::Permanent, Shutdown::Brutal)),
        ("Shutdown::Infinity", put(Restart::Permanent, Shutdown::Infinity)),
        ("Owned::Member", ScopeMessage::PutOwned(OwnedKey::member(identity(2).instance), member())),
        ("Owned::Claim", claimed(ClaimState::Running)),
        ("MemberRecord::Labelled", ScopeMessage::Absent { record: member_with_facts(1), ago: Duration::ZERO }),
        ("MemberRecord::Tagged", ScopeMessage::Absent { record: member_with_facts(15), ago: Duration::ZERO }),
        ("Claim::Tagged", ScopeMessage::PutOwned(OwnedKey::claim(&key(), identity(2).instance), tagged_claim())),
        ("ClaimState::Starting", claimed(ClaimState::Starting)),
        ("ClaimState::Running", claimed(ClaimState::Running)),
        ("ClaimState::Stopping", claimed(ClaimState::Stopping)),
        ("ClaimState::Backoff", claimed(ClaimState::Backoff)),
        ("ClaimState::Declined", claimed(ClaimState::Declined)),
    ]
}

fn of_exchanges() -> Vec<(&'static str, Exchange)> {
    let session = 3;
    let opening = || Box::new(Opening { seen: sums(), records: Sums::default() });
    let span = Span { positions: (0, u64::MAX), listed: vec![(key(), dot(300), 2)], bodies: vec![(key(), plain())] };
    let owned_key = OwnedKey::member(identity(2).instance);
    let owned =
        Span { positions: (1, 2), listed: vec![(owned_key.clone(), dot(1), 0)], bodies: vec![(owned_key, member())] };
    let gone = vec![identity(4).instance];
    vec![
        ("Exchange::Pull", Exchange::Pull { session, members: 11, desired: opening(), owned: opening() }),
        ("Exchange::Snap", Exchange::Snap { session, settled: true, desired: snap(), owned: snap() }),
        ("Exchange::Descend", Exchange::Descend { session, desired: turn(), owned: turn() }),
        ("Exchange::Deeper", Exchange::Deeper { session, desired: turn(), owned: turn() }),
        ("Exchange::More", Exchange::More { session }),
        (
            "Exchange::Spans",
            Exchange::Spans {
                session,
                last: true,
                gone,
                seen: Box::new((seen(), SeenStep::default())),
                desired: vec![span],
                owned: vec![owned],
            },
        ),
        ("Exchange::Absent", Exchange::Absent { session }),
        ("Exchange::Busy", Exchange::Busy { session }),
    ]
}
