//! Client sessions behind a load balancer. Each user starts, updates and terminates one child through changing nodes, and sends each
//! command after the reply to the previous one.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::{Command, Reply, ScopeId};

use crate::Request;
use crate::base::random::Random;
use crate::cluster::Cluster;
use crate::scenario::{Act, SpecPlan};

/// A user that has waited this long for a reply moves on.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// How soon a user sees a reply. This is less than the delay of a message.
const SEEN_WITHIN: Duration = Duration::from_micros(20);

/// The users of all `errands` events.
#[derive(Default)]
pub(super) struct Sessions {
    users: BTreeMap<(usize, usize), User>,
}

/// One user.
#[derive(Default)]
struct User {
    made: usize,
    /// The pending command, and whether to wait for the child to run after it.
    waits: Option<(Request, bool)>,
}

impl Sessions {
    /// Sends a user's next command if the last one was answered. Returns when to poll again, or `None` when the user is done.
    pub(super) fn go_on(
        &mut self,
        cluster: &mut Cluster,
        scope: ScopeId,
        act: &Act,
        number: usize,
        user: usize,
    ) -> Option<Duration> {
        let Act::Errands { id, on, count, spec, .. } = act else { return None };
        let state = self.users.entry((number, user)).or_default();
        if let Some((request, awaits_run)) = state.waits {
            let waited = cluster.now().since(cluster.call_of(request).called);
            let node = cluster.call_of(request).node;
            match cluster.reply(request) {
                // Polling backs off, or it would cost more than everything else.
                None if waited < REPLY_TIMEOUT => return Some(SEEN_WITHIN.max(waited / 8)),
                None => cluster.cancel(request),
                Some(Reply::Started(Ok(_))) if awaits_run => {
                    let id = ChildId::new(id).ok()?;
                    let request = cluster.send(node, Command::WaitUntilRunning { scope, id });
                    state.waits = Some((request, false));
                    return Some(SEEN_WITHIN);
                }
                Some(_) => {}
            }
        }

        if state.made >= *count {
            return None;
        }
        let mut random = Random::numbered(cluster.options().seed, id, (user * count + state.made) as u64);
        let node = random.pick(on).and_then(|name| cluster.named(name))?;
        let (command, awaits_run) = command(scope, id, spec, &mut random)?;
        state.made += 1;
        let request = cluster.send(node, command);
        state.waits = Some((request, awaits_run));
        Some(SEEN_WITHIN)
    }
}

/// Returns a user's next command, and whether the user then waits for the child to run.
fn command(scope: ScopeId, id: &str, plan: &SpecPlan, random: &mut Random) -> Option<(Command, bool)> {
    let variant = SpecPlan { args: random.below(2).to_string(), ..plan.clone() };
    let spec = variant.spec(id).ok()?;
    Some(match random.below(10) {
        0..4 => (Command::Terminate { scope, id: ChildId::new(id).ok()?, replicated: 0 }, false),
        4..6 => (Command::Update { scope, spec, replicated: 0 }, false),
        nth => (Command::Start { scope, spec, replicated: 0 }, nth < 8),
    })
}
