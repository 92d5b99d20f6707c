//! Reads the histories of all members as one, and passes a node's history on when it leaves.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::handle::Admin;
use super::requests::{GetTimeline, Inherit, Member};
use crate::admin::{HistoryEntry, HistoryEvent};
use crate::error::AdminError;
use crate::proto::base::ordered::OrdMap;
use crate::proto::base::sort::sort_by;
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
        let request =
            |node| (node, GetTimeline { scope, after: self.positions.get(&node).copied().unwrap_or_default() });
        let requests: Vec<_> = members.iter().filter(|it| it.can_answer).map(|it| request(it.info.instance)).collect();
        let answers = self.admin.ask_each(requests).await;
        self.missing = missing(&members, &answers);
        self.positions.retain(|node, _| members.iter().any(|member| member.info.instance == *node));
        self.positions.extend(answers.iter().map(|(node, (_, position))| (*node, *position)));
        Ok(news(&mut self.known, answers.into_values().flat_map(|(entries, _)| entries).collect()))
    }

    /// Returns the members that the last [`read`](Self::read) lacks, because they are too old or have not answered.
    pub fn missing(&self) -> &[Arc<str>] {
        &self.missing
    }
}

pub(super) fn missing<T>(members: &[Member], answers: &OrdMap<InstanceId, T>) -> Vec<Arc<str>> {
    members.iter().filter(|it| !answers.contains_key(&it.info.instance)).map(|it| it.info.name.clone()).collect()
}

fn of(known: &mut OrdMap<InstanceId, Known>, instance: InstanceId, at: SystemTime) -> &mut Known {
    let known = known.entry(instance).or_insert(Known { number: 0, is_up: None, last: at });
    known.last = known.last.max(at);
    known
}

/// Sorts entries by time, and drops those that say nothing new.
fn news(known: &mut OrdMap<InstanceId, Known>, mut entries: Vec<HistoryEntry>) -> Vec<HistoryEntry> {
    sort_by(&mut entries, |a, b| a.origin.cmp(&b.origin));
    entries.retain(|entry| {
        let last = &mut of(known, entry.origin.0, entry.at).number;
        std::mem::replace(last, entry.origin.1.max(*last)) < entry.origin.1
    });
    // The members that have not seen a crash themselves only say that the member is down, and their clocks may be ahead.
    let crashes: Vec<_> =
        entries.iter().filter(|it| it.event == HistoryEvent::MemberCrashed).map(|it| (it.subject, it.at)).collect();
    let has_crashed = |entry: &HistoryEntry| {
        crashes.iter().any(|(subject, at)| *subject == entry.subject && entry.at + Duration::from_secs(2) > *at)
    };
    entries.retain(|entry| entry.event != HistoryEvent::MemberDown || !has_crashed(entry));
    sort_by(&mut entries, |a, b| a.at.cmp(&b.at));
    entries.retain(|entry| {
        let is_up = Some(entry.event == HistoryEvent::MemberJoined);
        entry.subject.is_none_or(|subject| std::mem::replace(&mut of(known, subject, entry.at).is_up, is_up) != is_up)
    });
    if known.len() > INSTANCES_MAX {
        let mut times: Vec<_> = known.values().map(|it| it.last).collect();
        sort_by(&mut times, Ord::cmp);
        let median = times[times.len() / 2];
        known.retain(|_, it| it.last > median);
    }
    entries
}

/// Sorts the entries about one child, and folds those that repeat.
pub(super) fn folded(entries: Vec<HistoryEntry>) -> Vec<HistoryEntry> {
    let mut entries = news(&mut OrdMap::new(), entries);
    entries.dedup_by(|next, first| {
        let is_same = (next.event, &next.node, &next.member, &next.detail)
            == (first.event, &first.node, &first.member, &first.detail);
        if is_same {
            first.absorb(next);
        }
        is_same
    });
    entries
}

/// Sends the history of each scope to a member that stays. A leave waits for such calls, but not for longer than [`PASS_ON_TIMEOUT`].
pub(in crate::runtime) async fn pass_on(dispatcher: &Arc<Dispatcher>) {
    let heirs = |node: &Node| {
        let heir = |scope| {
            let mut members = node.members(scope);
            let me = node.identity().instance;
            let version = members.iter().find(|it| it.instance == me)?.version.clone();
            members.retain(|it| it.instance != me && it.settled && !it.draining && node.answers_operators(it.instance));
            // Members of this node's version are probably replaced next.
            Some((scope, members.iter().min_by_key(|it| it.version == version)?.instance))
        };
        node.scope_names().iter().filter_map(|name| heir(ScopeId::of(name))).collect::<Vec<_>>()
    };
    for (scope, heir) in dispatcher.read(heirs).await.unwrap_or_default() {
        let send_rest = sender(dispatcher.clone(), scope, heir);
        let Ok(legacy) = dispatcher.in_loop(move |access| access.histories().pass_on(scope, send_rest)).await else {
            return;
        };
        let activity = dispatcher.in_loop(|access| access.activity().take()).await.ok();
        send_legacy(dispatcher, heir, Inherit { scope, legacy, activity });
    }
}

fn sender(dispatcher: Arc<Dispatcher>, scope: ScopeId, heir: InstanceId) -> SendLegacy {
    Box::new(move |legacy| send_legacy(&dispatcher, heir, Inherit { scope, legacy, activity: None }))
}

/// Not part of the `async fn`, so that a service does not compile the request's serializer and deserializer again.
fn send_legacy(dispatcher: &Arc<Dispatcher>, heir: InstanceId, request: Inherit) {
    let heir = Access::of_node(dispatcher, request.scope).target(Target::of_node(heir));
    heir.call(request).within(PASS_ON_TIMEOUT).in_background();
}
