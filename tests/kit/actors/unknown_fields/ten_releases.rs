//! A service goes through ten releases that add, remove and nest fields, and a model says what the store must have after each change.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle, Table};
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Client, Supervisor};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{secs, seeds};

const ACTORS: u64 = 8;
const CHANGES_PER_ROUND: usize = 10;
const ROWS: Table<u8, Value> = Table::new("rows");
/// The nested structs, whose fields differ between the releases.
const NESTED: [&str; 2] = ["/balance", "/lines/0"];

trait Code: Default + Serialize + DeserializeOwned + Send + Sync + 'static {}

/// Declares the state of one release by its top-level fields, and by those of its two nested structs.
macro_rules! code {
    ($name:ident { $($top:ident: $top_type:ty),* } [$($of_balance:ident),*] [$($of_line:ident),*]) => {
        mod $name {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            #[serde(default)]
            pub(super) struct State { visits: u64, balance: Balance, lines: [Line; 1], $($top: $top_type),* }
            #[derive(Default, Serialize, Deserialize)]
            #[serde(default)]
            struct Balance { cents: u64, $($of_balance: u64),* }
            #[derive(Default, Serialize, Deserialize)]
            #[serde(default)]
            struct Line { quantity: u64, $($of_line: u64),* }

            impl Code for State {}
        }
    };
}

#[derive(Default, Serialize, Deserialize)]
struct Contact {
    phone: u64,
}

code!(a { phone: u64 } [points] []);
code!(b { phone: u64, credit: u64 } [points, limit] [tax]);
code!(c { credit: u64 } [limit] [tax, discount]);
code!(d { contact: Contact } [] [discount]);
code!(e { contact: Contact, credit: u64 } [points] []);

const CODES: usize = 5;

/// Returns all fields of a release's state, with their defaults.
fn defaults(code: usize) -> Value {
    fn of<C: Code>() -> Value {
        serde_json::to_value(C::default()).unwrap()
    }
    [of::<a::State>, of::<b::State>, of::<c::State>, of::<d::State>, of::<e::State>][code]()
}

/// Returns the JSON pointers to the numbers in a value.
fn fields(value: &Value) -> Vec<String> {
    let under = |step: String, part| fields(part).into_iter().map(move |rest| format!("/{step}{rest}"));
    match value {
        Value::Object(entries) => entries.iter().flat_map(|(key, part)| under(key.clone(), part)).collect(),
        Value::Array(items) => under("0".into(), &items[0]).collect(),
        _ => vec![String::new()],
    }
}

#[derive(Clone, Debug)]
struct Release {
    code: usize,
    /// Empty for a release without a version.
    version: String,
}

/// What a node runs.
#[derive(Clone, Copy, Debug)]
struct Process {
    code: usize,
    /// The place of its version in the order of first starts. Without a version, the place of the newest version at its start.
    place: usize,
    has_version: bool,
}

thread_local! {
    /// The versions in the order of their first starts.
    static STARTED: RefCell<Vec<String>> = RefCell::default();
    /// The process that has run the last handler, and the field that it has set. A caller does not learn those from a refusal.
    static HANDLED: RefCell<Option<(Process, String)>> = RefCell::default();
}

#[derive(Default, Serialize, Deserialize)]
struct Account<C>(C);

/// Sets one of the fields that the running release has, in the state or in the row.
#[derive(Serialize, Deserialize)]
struct Set {
    is_row: bool,
    choice: usize,
    number: u64,
}

haulout::impl_request!(Set as "set" => ());

impl<C: Code> Actor for Account<C> {
    const KIND: &'static str = "account";
    type Requests = (Set,);
}

impl<C: Code> Handle<Set> for Account<C> {
    async fn handle(&mut self, set: Set, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let process = ctx.resource::<Process>()?;
        let changed = |value: &C| -> Result<C, BoxError> {
            let mut json = serde_json::to_value(value)?;
            let all = fields(&json);
            let field = &all[set.choice % all.len()];
            *json.pointer_mut(field).ok_or("no such field")? = set.number.into();
            HANDLED.set(Some((process, field.clone())));
            Ok(serde_json::from_value(json)?)
        };
        if set.is_row {
            let rows = ctx.table(Table::<u8, C>::new(ROWS.name()));
            let row = rows.get(&0).await?.unwrap_or_default();
            rows.put(&0, &changed(&row)?);
        } else {
            self.0 = changed(&self.0)?;
        }
        Ok(())
    }
}

async fn service(host: Host, Release { code, version }: Release) -> Result<Supervisor, BoxError> {
    let place = STARTED.with_borrow_mut(|started| {
        if !version.is_empty() && !started.contains(&version) {
            started.push(version.clone());
        }
        started.iter().position(|other| *other == version).map_or(started.len(), |index| index + 1)
    });
    let process = Process { code, place, has_version: !version.is_empty() };
    let options = ActorOptions::default().idle_timeout(secs(2)).resource(process);
    let scope = host.scope("s").await?.version(version);
    let scope = match code {
        0 => scope.actor_with::<Account<a::State>>(options),
        1 => scope.actor_with::<Account<b::State>>(options),
        2 => scope.actor_with::<Account<c::State>>(options),
        3 => scope.actor_with::<Account<d::State>>(options),
        _ => scope.actor_with::<Account<e::State>>(options),
    };
    Ok(scope.join().await?)
}

/// The fields of a state or a row, each with its number and the place of the last release that has saved it knowingly.
#[derive(Clone, Default)]
struct Model(BTreeMap<String, (u64, usize)>);

#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Saved,
    DroppedLeftover,
    Refused,
}

impl Model {
    fn set(&mut self, process: Process, field: &str, number: u64) -> Outcome {
        let known = fields(&defaults(process.code));
        let changed = NESTED.iter().find(|nested| field.starts_with(**nested));
        let is_displaced =
            |other: &String| changed.is_some_and(|nested| other.starts_with(nested)) && !known.contains(other);
        let displaced =
            Vec::from_iter(self.0.iter().filter(|(other, _)| is_displaced(other)).map(|(_, (_, place))| *place));
        // A rollback loses nothing, and neither does a deploy that can't be told from one.
        if displaced.iter().any(|place| !process.has_version || *place >= process.place) {
            return Outcome::Refused;
        }
        // A field that was removed under a new version blocks nothing. No other field ever goes, so every top-level value stays.
        self.0.retain(|other, _| !is_displaced(other));
        for other in &known {
            self.0.entry(other.clone()).or_default().1 = process.place;
        }
        self.0.entry(field.to_owned()).or_default().0 = number;
        if displaced.is_empty() { Outcome::Saved } else { Outcome::DroppedLeftover }
    }

    fn numbers(&self) -> BTreeMap<String, Value> {
        self.0.iter().map(|(field, (number, _))| (field.clone(), json!(number))).collect()
    }
}

struct Checker<'a> {
    cluster: &'a Cluster,
    client: Client,
    /// By the actor, and by whether it is the row.
    models: BTreeMap<(u64, bool), Model>,
    changes: u64,
    outcomes: Vec<Outcome>,
}

impl Checker<'_> {
    /// Changes some actors. The others stay idle, some of them through several releases.
    async fn round(&mut self) -> Result<(), BoxError> {
        for _ in 0..CHANGES_PER_ROUND {
            let actor = self.cluster.random(0..ACTORS).min(self.cluster.random(0..ACTORS));
            self.change(actor, self.cluster.random(0..2) == 0).await?;
        }
        self.cluster.advance(secs(self.cluster.random(0..5))).await;
        Ok(())
    }

    async fn change(&mut self, actor: u64, is_row: bool) -> Result<(), BoxError> {
        self.changes += 1;
        let set = Set { is_row, choice: self.cluster.random(0..1_000) as usize, number: self.changes };
        let result = self.client.actor::<Account<a::State>>(actor).call(set).await;
        let (process, field) =
            HANDLED.take().ok_or_else(|| format!("the state or the row has not loaded: {result:?}"))?;
        let context = format!("account/{actor}, row: {is_row}, {field}, {process:?}");

        // The first row of an actor also saves its default state.
        if is_row && !self.models.contains_key(&(actor, false)) {
            self.models.entry((actor, false)).or_default().set(process, "/visits", 0);
        }
        let model = self.models.entry((actor, is_row)).or_default();
        let outcome = model.set(process, &field, self.changes);
        match &result {
            Ok(()) => assert!(outcome != Outcome::Refused, "{context}"),
            Err(error) => {
                assert!(
                    outcome == Outcome::Refused && error.to_string().contains("does not know"),
                    "{context}: {error}"
                )
            }
        }
        self.outcomes.push(outcome);

        let id = format!("account/{actor}");
        let store = self.cluster.store();
        let stored = if is_row { store.rows(id, ROWS).remove(0).1 } else { store.saved(id)?.ok_or("no state")? };
        let numbers = fields(&stored).into_iter().map(|field| (field.clone(), stored.pointer(&field).unwrap().clone()));
        assert_eq!(BTreeMap::from_iter(numbers), model.numbers(), "{context}");
        Ok(())
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Deploy,
    /// One node of a new release runs beside the others, and is then withdrawn or followed by the rest.
    Canary,
    Rollback,
    NewVersionOfOldCode,
    UnchangedVersion,
    NoVersion,
}

/// Returns all kinds of step in a random order.
fn plan(cluster: &Cluster) -> Vec<Step> {
    use Step::*;
    let mut left =
        vec![Deploy, Deploy, Deploy, Deploy, Canary, Canary, NewVersionOfOldCode, UnchangedVersion, NoVersion];
    left.extend([Rollback; 3]);
    let mut steps = vec![];
    while !left.is_empty() {
        steps.push(left.swap_remove(cluster.random(0..left.len() as u64) as usize));
    }
    steps
}

async fn ten_releases(cluster: &Cluster) -> Result<Vec<Outcome>, BoxError> {
    STARTED.take();
    let of = |release: &Release| {
        let release = release.clone();
        move |host| service(host, release.clone())
    };
    let mut running = Release { code: 0, version: "first".into() };
    let mut previous = running.clone();
    cluster.start(2, of(&running)).await?;
    let client = cluster.client("s").await?;
    let mut checker = Checker { cluster, client, models: BTreeMap::new(), changes: 0, outcomes: Vec::new() };
    checker.round().await?;

    for step in plan(cluster) {
        let code = (running.code + cluster.random(1..CODES as u64) as usize) % CODES;
        // The texts of the versions say nothing about their order.
        let version = format!("{:x}", cluster.random(0..u64::MAX));
        let next = match step {
            Step::Deploy | Step::Canary => Release { code, version },
            Step::Rollback => previous.clone(),
            Step::NewVersionOfOldCode => Release { code: previous.code, version },
            Step::UnchangedVersion => Release { code, version: running.version.clone() },
            Step::NoVersion => Release { code, version: String::new() },
        };
        cluster.note(format_args!("{step:?}: {next:?}"));
        if let Step::Canary = step {
            let canary = cluster.start(1, of(&next)).await?.remove(0);
            // A new version waits for the place of an old node before it takes its share.
            cluster.advance(secs(35)).await;
            checker.round().await?;
            canary.leave().await?;
            checker.round().await?;
            if cluster.random(0..2) == 0 {
                continue;
            }
        }
        cluster.deploy(of(&next)).await?;
        previous = std::mem::replace(&mut running, next);
        checker.round().await?;
    }

    for actor in 0..ACTORS {
        checker.change(actor, false).await?;
        checker.change(actor, true).await?;
    }
    Ok(checker.outcomes)
}

#[test]
#[ignore = "slow"]
fn ten_releases_lose_nothing_in_a_rollback_and_a_removed_field_blocks_nothing() {
    let dropped = Cell::new(false);
    let refused = Cell::new(false);
    seeds(100, async |cluster| {
        let outcomes = ten_releases(&cluster).await?;
        dropped.update(|seen| seen || outcomes.contains(&Outcome::DroppedLeftover));
        refused.update(|seen| seen || outcomes.contains(&Outcome::Refused));
        Ok(())
    });
    assert!(dropped.get() && refused.get());
}
