//! Reads the histories of all members as one, and passes a node's history on when it leaves.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::handle::Admin;
use super::requests::{GetTimeline, Inherit, Member};
use crate::admin::{HistoryEntry, HistoryEvent};
use crate::base::ordered::OrdMap;
use crate::base::sort::sort_by;
use crate::error::AdminError;
use crate::proto::rpc::Target;
use crate::proto::{InstanceId, Node, ScopeId};
use crate::runtime::observe::history::SendLegacy;
use crate::runtime::rpc::{Access, Dispatcher};

/// How long a leaving node may wait for another one to take its history.
const PASS_ON_TIMEOUT: Duration = Duration::from_millis(300);
/// How many instances a reader remembers. It forgets those of which it has not heard for longest.
const INSTANCES_MAX: usize = 16_384;

/// Reads what has happened in a scope: crashes, deploys, moves, failures and commands.
///
/// Each node keeps its last 1,280 entries in memory, and passes them on when it leaves. A crash loses those of that node. Many similar
/// events at once appear as five entries and, a second later, a summary.
///
/// # Example
/// ```no_run
/// # async fn example(client: haulout::Client) -> Result<(), haulout::AdminError> {
/// let mut history = client.history();
/// loop {
///     for entry in history.read().await? {
///         println!("{}: {entry}", entry.node);
///     }
///     tokio::time::sleep(std::time::Duration::from_secs(1)).await;
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct History {
    admin: Admin,
    /// How far the history of each member has been read.
    positions: OrdMap<InstanceId, u64>,
    known: OrdMap<InstanceId, Known>,
    missing: Vec<Arc<str>>,
}

/// What has been returned from and about one instance.
#[derive(Debug)]
struct Known {
    /// The number of its last entry. A node that has inherited its history has those again.
    number: u64,
    /// Whether it was last said to be up. Every member reports the same join and the same death.
    is_up: Option<bool>,
    last: SystemTime,
}

impl History {
    pub(in crate::runtime) fn new(admin: Admin) -> Self {
        History { admin, positions: OrdMap::new(), known: OrdMap::new(), missing: Vec::new() }
    }

    /// Returns the entries that it has not returned before, the oldest first: at first all that the members have, and later the new ones.
    /// It asks every member, and waits for none longer than a second. Cancel safe.
    ///
    /// # Errors
    /// [`AdminError`] if the members can't be listed. No entry is skipped then.
    pub async fn read(&mut self) -> Result<Vec<HistoryEntry>, AdminError> {
        let scope = self.admin.access.scope;
        let members = self.admin.roster().await?;
        let mut requests = Vec::new();
        for member in members.iter().filter(|member| member.can_answer) {
            let node = member.info.instance;
            let after = self.positions.get(&node).copied().unwrap_or_default();
            requests.push((node, GetTimeline { scope, after }));
        }
        let answers = self.admin.ask_each(requests).await;

        self.missing = missing(&members, &answers);
        self.positions.retain(|node, _| members.iter().any(|member| member.info.instance == *node));
        self.positions.extend(answers.iter().map(|(node, (_, position))| (*node, *position)));
        let entries = answers.into_values().flat_map(|(entries, _)| entries).collect();
        Ok(new_entries(&mut self.known, entries))
    }

    /// Returns the members that the last [`read`](Self::read) lacks, because they are too old or have not answered.
    pub fn missing(&self) -> &[Arc<str>] {
        &self.missing
    }
}

pub(super) fn missing<T>(members: &[Member], answers: &OrdMap<InstanceId, T>) -> Vec<Arc<str>> {
    members
        .iter()
        .filter(|member| !answers.contains_key(&member.info.instance))
        .map(|member| member.info.name.clone())
        .collect()
}

/// Notes that an entry from or about an instance has this time, and returns what is known of the instance.
fn note_instance(known: &mut OrdMap<InstanceId, Known>, instance: InstanceId, at: SystemTime) -> &mut Known {
    let known = known.entry(instance).or_insert(Known { number: 0, is_up: None, last: at });
    known.last = known.last.max(at);
    known
}

/// Sorts entries by time, and drops those that say nothing new.
fn new_entries(known: &mut OrdMap<InstanceId, Known>, mut entries: Vec<HistoryEntry>) -> Vec<HistoryEntry> {
    sort_by(&mut entries, |a, b| a.origin.cmp(&b.origin));
    entries.retain(|entry| {
        let (instance, number) = entry.origin;
        let origin = note_instance(known, instance, entry.at);
        let is_new = number > origin.number;
        if is_new {
            origin.number = number;
        }
        is_new
    });

    // The members that have not seen a crash themselves only say that the member is down, and their clocks may be ahead.
    let crashes: Vec<_> = entries
        .iter()
        .filter(|entry| entry.event == HistoryEvent::MemberCrashed)
        .map(|entry| (entry.subject, entry.at))
        .collect();
    let has_crashed = |entry: &HistoryEntry| {
        crashes.iter().any(|(subject, at)| *subject == entry.subject && entry.at + Duration::from_secs(2) > *at)
    };
    entries.retain(|entry| entry.event != HistoryEvent::MemberDown || !has_crashed(entry));

    sort_by(&mut entries, |a, b| a.at.cmp(&b.at));
    entries.retain(|entry| {
        let is_up = Some(entry.event == HistoryEvent::MemberJoined);
        let Some(subject) = entry.subject else { return true };
        let subject = note_instance(known, subject, entry.at);
        let has_changed = subject.is_up != is_up;
        subject.is_up = is_up;
        has_changed
    });

    if known.len() > INSTANCES_MAX {
        let mut times: Vec<_> = known.values().map(|instance| instance.last).collect();
        sort_by(&mut times, Ord::cmp);
        let median = times[times.len() / 2];
        known.retain(|_, instance| instance.last > median);
    }
    entries
}

/// Sorts the entries about one child, and folds those that repeat.
pub(super) fn folded(entries: Vec<HistoryEntry>) -> Vec<HistoryEntry> {
    let mut entries = new_entries(&mut OrdMap::new(), entries);
    entries.dedup_by(|next, first| {
        let is_same = next.event == first.event
            && next.node == first.node
            && next.member == first.member
            && next.detail == first.detail;
        if is_same {
            first.absorb(next);
        }
        is_same
    });
    entries
}

/// Sends the history of each scope to a member that stays. A leave waits for such calls, but not for longer than [`PASS_ON_TIMEOUT`].
///
/// It does not wait for the protocol loop, which does this before any later request.
pub(in crate::runtime) fn pass_on(dispatcher: &Arc<Dispatcher>) {
    let in_loop = dispatcher.clone();
    dispatcher.tell_loop(move |mut access| {
        for (scope, heir) in access.lend().read(heirs) {
            let send_rest = sender(in_loop.clone(), scope, heir);
            let legacy = access.lend().histories().pass_on(scope, send_rest);
            let activity = Some(access.lend().activity().take());
            send_legacy(&in_loop, heir, Inherit { scope, legacy, activity });
        }
    });
}

/// Returns the scopes in which a member can take this node's history, each with that member.
fn heirs(node: &Node) -> Vec<(ScopeId, InstanceId)> {
    let mut heirs = Vec::new();
    for name in node.scope_names() {
        let scope = ScopeId::of(&name);
        if let Some(heir) = heir_in(node, scope) {
            heirs.push((scope, heir));
        }
    }
    heirs
}

fn heir_in(node: &Node, scope: ScopeId) -> Option<InstanceId> {
    let mut members = node.members(scope);
    let me = node.identity().instance;
    let version = members.iter().find(|member| member.instance == me)?.version.clone();
    members.retain(|member| {
        member.instance != me && member.settled && !member.draining && node.answers_operators(member.instance)
    });
    // Members of this node's version are probably replaced next.
    let heir = members.iter().min_by_key(|member| member.version == version)?;
    Some(heir.instance)
}

fn sender(dispatcher: Arc<Dispatcher>, scope: ScopeId, heir: InstanceId) -> SendLegacy {
    Box::new(move |legacy| send_legacy(&dispatcher, heir, Inherit { scope, legacy, activity: None }))
}

fn send_legacy(dispatcher: &Arc<Dispatcher>, heir: InstanceId, request: Inherit) {
    let heir = Access::of_node(dispatcher, request.scope).target(Target::of_node(heir));
    heir.call(request).within(PASS_ON_TIMEOUT).in_background();
}
