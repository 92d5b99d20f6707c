//! The table of all invariants that are checked from evidence, with their names, statements and checks.
//!
//! The statements are what `haulout-sim list invariants` prints. The documentation of each check says how it tests its statement, and why
//! its excuses apply.

use super::children::{
    blame, failed_starts, groups, init_calls, leave_stages, node_wait, overlap, placement, rpc, singletons,
    start_reasons, state_transfer, supervision, watches,
};
use super::commands::{desired_state, ordering, sets, startup_lists};
use super::nodes::{admission, healing, membership, pauses, resources};
use super::on_demand::{calls, dormancy, jobs, runs, streams};
use super::store::{
    backfill, durability, exclusive, half_working, liveness, lost_commits, other_servers, outdated_runs, saved_state,
};
use super::{Checked, Evidence, Invariant, balance, messages, operators, overrides};
use crate::checker::verdict::Class::{Liveness, Safety};

/// An invariant, and the form of its check that also counts cases. [`Invariant`] is released, so it can't gain a field.
pub(super) struct Row {
    pub(super) invariant: Invariant,
    pub(super) check: fn(&Evidence<'_>) -> Checked,
}

impl Row {
    /// Marks an invariant that concerns nodes or accounts rather than each scope.
    const fn of_nodes(mut self) -> Self {
        self.invariant.of_nodes = true;
        self
    }
}

macro_rules! row {
    ($class:expr, $family:expr, $name:expr, $check:path, $statement:expr $(,)?) => {
        Row {
            invariant: Invariant {
                name: $name,
                family: $family,
                class: $class,
                statement: $statement,
                of_nodes: false,
                check: |evidence| $check(evidence).map(drop),
            },
            check: $check,
        }
    };
}

/// All invariants, in the order in which they are checked: causes before their effects.
pub const ALL: &[Invariant] = &{
    let mut all = [const { Invariant { ..ROWS[0].invariant } }; ROWS.len()];
    let mut place = 0;
    while place < all.len() {
        all[place] = Invariant { ..ROWS[place].invariant };
        place += 1;
    }
    all
};

/// Returns the names and statements of `N` consecutive invariants, beginning with this one.
pub(crate) const fn statements_from<const N: usize>(first: &str) -> [(&'static str, &'static str); N] {
    let mut statements = [("", ""); N];
    let mut start = 0;
    let mut place = 0;
    while !is_same(ALL[start].name.as_bytes(), first.as_bytes()) {
        start += 1;
    }
    while place < N {
        statements[place] = (ALL[start + place].name, ALL[start + place].statement);
        place += 1;
    }
    statements
}

const fn is_same(one: &[u8], other: &[u8]) -> bool {
    match (one, other) {
        ([first, one @ ..], [second, other @ ..]) => *first == *second && is_same(one, other),
        _ => one.len() == other.len(),
    }
}

pub(super) const ROWS: &[Row] = &[
    row!(
        Safety,
        "hand-over",
        "no-overlap",
        overlap::no_overlap,
        "a child never runs on two nodes that can communicate: if two run it, a fault affected one of them, and one considered \
         the other down, got no answer from it for confirm_timeout, or had never heard of it",
    ),
    row!(
        Safety,
        "hand-over",
        "stale-runs-stop",
        pauses::stale_runs_stop,
        "when a node learns that it was declared down while paused, it at once stops each child that also runs on a member it knew before",
    ),
    row!(
        Safety,
        "supervision",
        "done-stays-done",
        supervision::done_stays_done,
        "a Transient child that succeeded and a Temporary child that ended never run again in that version, unless a fault kept a node \
         from learning of that",
    ),
    row!(
        Safety,
        "supervision",
        "epochs-rise",
        supervision::epochs_rise,
        "each run of a version has a higher epoch than every earlier one, unless a fault kept its node from learning of that one",
    ),
    row!(
        Safety,
        "supervision",
        "reasons-are-true",
        start_reasons::reasons_are_true,
        "the start reason of a run describes the previous run correctly",
    ),
    row!(
        Safety,
        "supervision",
        "states-go-along",
        state_transfer::states_go_along,
        "a child that moves, or whose start-up list changes, starts with the state that its last run handed over, never with older \
         state, and is not told that there was none, unless a fault affected one of the two nodes",
    ),
    row!(
        Safety,
        "supervision",
        "restart-intensity",
        supervision::restart_intensity,
        "a child that fails restarts immediately at most max_restarts times per max_restart_window, and otherwise after a \
         backoff that doubles from backoff_min to backoff_max",
    ),
    row!(
        Safety,
        "supervision",
        "failing-moves-on",
        failed_starts::failing_starts_move_on,
        "a child whose starts fail on one node is tried on another node that runs children of its kind",
    ),
    row!(
        Safety,
        "supervision",
        "failing-runs-move-on",
        blame::failing::failing_runs_move_on,
        "a child whose runs keep failing on one host is tried on another within 2 minutes, if its kind works there",
    ),
    row!(
        Safety,
        "supervision",
        "singletons-move-on",
        singletons::singletons_move_on,
        "a singleton whose runs fail on one host, or a lister whose listings do, is tried on another within 40 s",
    ),
    row!(
        Safety,
        "supervision",
        "faulty-children-stay",
        blame::failing::faulty_children_stay,
        "a child that fails on every node is tried on two, comes back to the first, and interrupts no other child",
    ),
    row!(
        Safety,
        "supervision",
        "killers-are-contained",
        blame::killers::killers_are_contained,
        "a child that ends its process ends about 11 in 5 minutes at most, and never the last one of three or more",
    ),
    row!(
        Safety,
        "supervision",
        "flapping-nodes-rest",
        blame::flapping::flapping_nodes_rest,
        "a node that has gone down three times starts no child for about a minute, unless half of the nodes have gone down with it",
    ),
    row!(
        Safety,
        "supervision",
        "reserves-spare-the-others",
        blame::flapping::reserves_spare_the_others,
        "a node takes its share after its first two downs, and as soon as another node has crashed",
    ),
    row!(
        Safety,
        "supervision",
        "suspects-wait-briefly",
        blame::suspects::suspects_wait_briefly,
        "a child that was in several crashes starts at once on a new process while a deploy may be the cause, waits 2 minutes at \
         most for a second node, and is not held for convictions that other crashes have taken back",
    ),
    row!(
        Safety,
        "supervision",
        "stop-budget",
        supervision::stop_budget,
        "a run is stopped as its spec says, and ends within its shutdown timeout plus the time to abort",
    ),
    row!(
        Safety,
        "supervision",
        "leaves-let-end",
        supervision::leaves_let_end,
        "a leaving node exits only after all its children have ended",
    ),
    row!(
        Safety,
        "supervision",
        "leaves-in-stages",
        leave_stages::leaves_keep_the_order,
        "a leaving node drains a child only after all children of lower stages have ended there, or have used up their share of the time",
    )
    .of_nodes(),
    row!(
        Safety,
        "supervision",
        "temporary-stays",
        operators::temporary_stays,
        "a Temporary or staying child is stopped only by a command, by a leave, by a drain, by the end of its lease or because of a \
         duplicate, and never in order to move it",
    ),
    row!(
        Safety,
        "supervision",
        "nodes-are-awaited",
        node_wait::nodes_are_awaited,
        "a child that waits for its node starts on another node only after that wait, unless an operator has drained its node",
    ),
    row!(
        Safety,
        "desired state",
        "runs-are-asked-for",
        runs::runs_are_asked_for,
        "every run has a spec that a user requested earlier",
    ),
    row!(
        Safety,
        "desired state",
        "terminated-stays-terminated",
        desired_state::terminated_stays_terminated,
        "no node that must know of a terminate begins a run of a version that the terminating node must have known",
    ),
    row!(
        Safety,
        "desired state",
        "read-your-writes",
        desired_state::read_your_writes,
        "a command sees the result of the previous command on the same node, unless commands on other nodes were concurrent",
    ),
    row!(
        Safety,
        "desired state",
        "calls-keep-order",
        ordering::calls_keep_order,
        "a command on any node sees every terminate, update and awaited start that was answered, and every completion that was \
         reported, before it began, as long as no member is lost, cut off or new",
    ),
    row!(
        Safety,
        "desired state",
        "takers-ask-anew",
        desired_state::new_owners_ask_again,
        "a child is not taken over from a dead node if a member known to the new owner had already seen it terminated",
    ),
    row!(
        Safety,
        "desired state",
        "newcomers-know",
        desired_state::newcomers_know_what_is_there,
        "a joining node does not accept as new a child that all other nodes already had",
    ),
    row!(
        Safety,
        "membership",
        "down-is-final",
        membership::down_is_final,
        "an identity that a node saw go down does not come back there within a day; the instance can return only with a new identity",
    ),
    row!(
        Safety,
        "membership",
        "members-are-as-they-joined",
        membership::members_are_as_they_joined,
        "in a converged cluster each member of a scope is listed with the weight, kinds, labels and version with which it \
         joined that scope",
    ),
    row!(
        Safety,
        "membership",
        "renewals-have-a-cause",
        membership::renewals_have_a_cause,
        "a node renews its identity at most once for each time it was declared down, and for each identity that an earlier process had at \
         its address",
    )
    .of_nodes(),
    row!(
        Safety,
        "membership",
        "no-false-alarm",
        membership::no_false_alarm,
        "a node that has neither ended nor left is not declared down, unless a fault affected it or the observer, or it has just replaced \
         another process at its address",
    ),
    row!(
        Safety,
        "membership",
        "crashes-are-real",
        membership::crashes_are_real,
        "a live process is not reported as crashed, unless firewalls refused its connections and a fault kept it from \
         answering, for two of the members that were asked (or for the only other one)",
    )
    .of_nodes(),
    row!(
        Safety,
        "membership",
        "no-false-conflict",
        membership::no_false_conflict,
        "no node reports another process at its address unless there is one",
    )
    .of_nodes(),
    row!(
        Safety,
        "membership",
        "blocked-ways-are-real",
        membership::blocked_paths_are_reported_truthfully,
        "no node reports that packets between it and a member do not arrive, unless a fault affected one of the two",
    ),
    row!(
        Safety,
        "resources",
        "limits-hold",
        resources::limits_hold,
        "no table or queue of a node exceeds its limit",
    )
    .of_nodes(),
    row!(
        Safety,
        "healing",
        "audit-finds-nothing",
        healing::audit_finds_nothing,
        "the periodic audit has nothing to repair, because any repair hides a bug elsewhere",
    )
    .of_nodes(),
    row!(
        Safety,
        "desired state",
        "no-start-lost",
        desired_state::no_start_lost,
        "an acknowledged start persists, unless a node that held it terminated or replaced it, it lost to a concurrent start \
         (which its node reports), or all nodes that ever held it have crashed",
    ),
    row!(
        Liveness,
        "desired state",
        "lists-are-followed",
        startup_lists::lists_are_followed,
        "every start-up child of a member runs; once all lists agree, the children run as listed and unlisted ones are gone; \
         children that users have sent commands about are exempt",
    ),
    row!(
        Safety,
        "desired state",
        "singletons-are-followed",
        singletons::singletons_are_followed,
        "a singleton runs as all members with its kind declare it, also in place of a started child that no member can run; once all \
         lists agree, the singletons and rows that they lack are gone, unless they are suspended or a member was lost",
    ),
    row!(
        Safety,
        "desired state",
        "sets-are-exact",
        sets::sets_are_exact,
        "exactly the children in the highest revision of a set run, as listed, unless a fault may have kept members from learning of it",
    ),
    row!(
        Safety,
        "desired state",
        "no-resurrection",
        desired_state::no_resurrection,
        "a child that was terminated by a node that knew it is gone for good once the network has healed",
    ),
    row!(
        Safety,
        "placement",
        "placement",
        placement::children_run_where_they_belong,
        "in a converged cluster each child runs where the placement function puts it",
    ),
    row!(
        Safety,
        "placement",
        "groups-are-even",
        groups::groups_are_even,
        "in a converged cluster each member has its weighted share of a group to within one child, and each child runs where \
         the placement function for groups puts it",
    ),
    row!(
        Safety,
        "placement",
        "runs-where-joined",
        admission::runs_are_on_those_who_joined,
        "children run only on nodes that joined their scope and were admitted; no node forms its own cluster while it can reach \
         a seed, or accepts a member that can't be admitted",
    ),
    row!(
        Liveness,
        "hand-over",
        "overlaps-end",
        overlap::overlaps_end,
        "once two nodes that run one child can communicate, one of them stops it within a computed bound",
    ),
    row!(
        Liveness,
        "healing",
        "members-agree",
        healing::members_agree,
        "after healing each node sees exactly the members that exist",
    ),
    row!(
        Liveness,
        "healing",
        "states-agree",
        healing::states_agree,
        "after healing all nodes hold the same state",
    ),
    row!(
        Liveness,
        "healing",
        "runs-once",
        healing::runs_once,
        "after healing every child runs exactly once, where it is listed, and nothing else runs",
    ),
    row!(
        Liveness,
        "healing",
        "nothing-pending",
        healing::nothing_pending,
        "after healing no node waits for anything",
    )
    .of_nodes(),
    row!(
        Liveness,
        "healing",
        "calls-are-answered",
        healing::calls_are_answered,
        "every command to a live node is answered",
    ),
    row!(Liveness, "healing", "rests", healing::rests, "in a converged cluster no run begins or ends"),
    row!(
        Liveness,
        "resources",
        "nothing-left-over",
        resources::nothing_left_over,
        "in an idle cluster no queue holds work in progress",
    )
    .of_nodes(),
    row!(
        Safety,
        "calls to children",
        "asked-once",
        rpc::asked_once,
        "a request to a child is taken at most once, by at most one run",
    ),
    row!(
        Safety,
        "calls to children",
        "calls-tell-the-truth",
        rpc::calls_tell_the_truth,
        "a request reported as undelivered was taken by no run, and a reply comes from the run that took the request",
    ),
    row!(
        Safety,
        "calls to children",
        "calls-end",
        rpc::calls_end,
        "a call ends within its timeout, unless a fault affects the caller's node",
    ),
    row!(
        Safety,
        "calls to children",
        "refusals-need-overload",
        rpc::refusals_need_overload,
        "a call is refused as overloaded only after three others have run out of time",
    ),
    row!(
        Safety,
        "calls to children",
        "asks-keep-order",
        rpc::asks_keep_order,
        "requests to a child through one node are taken in order, as long as the child stays where it is",
    ),
    row!(
        Safety,
        "calls to children",
        "replies-never-go-back",
        rpc::replies_never_go_back,
        "a reply never comes from an older run than an earlier reply did",
    ),
    row!(
        Safety,
        "calls to children",
        "no-reply-from-the-down",
        rpc::no_reply_from_the_down,
        "no node accepts a reply from a member that it has declared down, until that member has rejoined",
    ),
    row!(
        Safety,
        "calls to children",
        "watches-tell-the-truth",
        watches::watches_tell_the_truth,
        "a watcher receives only runs and outcomes that existed, is not told of an end before it has happened, and knows the current \
         run once the cluster is idle",
    ),
    row!(
        Safety,
        "calls to children",
        "called-children-start",
        init_calls::called_children_start,
        "a child that an init waits for begins to start within 3 s, however many others wait for a start slot, unless a fault, \
         a backoff, a lock, a quarantine or its absent node delays it",
    ),
    row!(
        Safety,
        "store",
        "commands-are-durable",
        durability::commands_are_durable,
        "the store, a node after a cold start and the final cluster have each child as a command left it that no acknowledged \
         command has superseded; a command in doubt may take effect late, and a failed one never",
    ),
    row!(
        Safety,
        "store",
        "completions-are-durable",
        durability::completions_are_durable,
        "from the report of a completion on, the store does not hold the version that has completed",
    ),
    row!(
        Safety,
        "store",
        "old-children-are-stored",
        backfill::old_children_are_stored,
        "the store has the children that were started without it when a node first reports Durable, and when the last node has left",
    ),
    row!(
        Safety,
        "store",
        "temporaries-run-once",
        durability::temporaries_run_once,
        "a version of a Temporary child runs at most once on nodes with the store",
    ),
    row!(
        Safety,
        "store",
        "saves-are-kept",
        saved_state::saves_are_kept,
        "a load returns the last acknowledged save or a later one that is in doubt, and no save with an older token takes effect \
         after a newer load",
    ),
    row!(
        Safety,
        "store",
        "one-authorised-run",
        exclusive::one_authorised_run,
        "an exclusive child never has two authorised runs",
    ),
    row!(
        Safety,
        "store",
        "tokens-rise",
        exclusive::tokens_rise,
        "each authorised run of an exclusive child has a higher token than the one before it",
    ),
    row!(
        Safety,
        "store",
        "jobs-are-granted-once",
        exclusive::jobs_are_granted_once,
        "an exclusive job that has succeeded is not granted again, unless its node loses its session before it has stored that",
    ),
    row!(
        Safety,
        "store",
        "one-cluster",
        liveness::one_cluster,
        "no node begins a cluster while a settled node keeps renewing its session",
    ),
    row!(
        Safety,
        "store",
        "stops-await-the-store",
        half_working::stops_await_the_store,
        "a run that has loaded is stopped for idleness, a move or a leave only just after its node has committed a save or a probe, \
         unless a leave has timed out, has waited 10 s for an actor, or stops a Brutal child",
    ),
    row!(
        Safety,
        "store",
        "stops-await-their-save",
        half_working::stops_await_their_save,
        "the last save of a run that is stopped for idleness, a move or a leave is not given up, unless a command, a lost lease, another \
         run, a restore or a timeout ends the wait",
    ),
    row!(
        Liveness,
        "store",
        "slow-is-not-down",
        half_working::slow_is_not_down,
        "no load or save fails for a lack of bandwidth, or because answers take a quarter of the lease",
    ),
    row!(
        Liveness,
        "store",
        "children-can-save",
        half_working::children_run_where_they_can_save,
        "without other faults, a child that can't load on its node loads on another within 25 s",
    ),
    row!(
        Liveness,
        "store",
        "no-run-stays-ahead",
        lost_commits::no_run_stays_ahead,
        "a run whose token or last commit the store has lost is stopped, once its node has reached the store for 10 s",
    ),
    row!(
        Liveness,
        "store",
        "losses-are-reported",
        lost_commits::losses_are_reported,
        "if the store has failed or refused a run and has lost its commits, its node reports that, unless another request has \
         overwritten the slot first",
    ),
    row!(
        Safety,
        "store",
        "reported-losses-are-real",
        lost_commits::reported_losses_are_real,
        "a node reports lost commits only after a restore, or for a state that was deleted around a restart of the database",
    ),
    row!(
        Safety,
        "store",
        "other-servers-are-real",
        other_servers::other_servers_are_real,
        "a node reports a member on another database server only if some node has reached a copy of the store",
    ),
    row!(
        Safety,
        "store",
        "deletes-stop-exclusive-runs",
        exclusive::deletes_stop_exclusive_runs,
        "when a delete succeeds, each earlier exclusive run of its child has been told to stop or is no longer authorised",
    ),
    row!(
        Liveness,
        "store",
        "no-run-stays-outdated",
        outdated_runs::no_run_stays_outdated,
        "a run whose state a newer run has loaded is stopped, at the latest when the nodes have caught up",
    ),
    row!(
        Safety,
        "store",
        "outdated-runs-pass-no-check",
        outdated_runs::outdated_runs_pass_no_check,
        "a run whose state a newer run has loaded passes no later check of its token, unless its node can't reach the store and has had \
         no sign of that run",
    ),
    row!(
        Liveness,
        "store",
        "store-agrees",
        liveness::store_agrees,
        "after healing the store has exactly the children of the nodes, and one session for each node",
    ),
    row!(
        Liveness,
        "store",
        "empty-slots-go",
        liveness::empty_slots_go,
        "a slot without a state is deleted after its run, unless its node died or a fault kept the token from it",
    ),
    row!(
        Liveness,
        "store",
        "store-rests",
        liveness::store_rests,
        "an idle node sends only its renewals to the store: one a second with the default lease, and with durable messages one claim a \
         second and an occasional sweep; only one node checks for messages from outside",
    ),
    row!(
        Liveness,
        "store",
        "leases-hold",
        liveness::leases_hold,
        "no child is stopped for its lease without a fault, for answers that take a quarter of it, or with the default lease for an \
         outage of 4 s",
    ),
    row!(
        Liveness,
        "store",
        "locks-move",
        liveness::locks_move,
        "without other faults, an exclusive child moves within a second, and fails over within the lease plus 2 s after a crash",
    ),
    row!(
        Safety,
        "on demand",
        "ends-go-unnoticed",
        calls::ends_go_unnoticed,
        "no on-demand call fails with NotFound; except from a fault until the nodes have caught up, every call to a healthy child \
         succeeds, unless its node leaves or has no store and waits for a seed that has left, the child's node is full of busy \
         children, or TCP holds it up for a second while the child moves",
    ),
    row!(
        Safety,
        "on demand",
        "order-outlasts-runs",
        calls::order_outlasts_runs,
        "except around a fault or a change of members, the calls of a node to a child are taken in order, across its runs",
    ),
    row!(
        Safety,
        "on demand",
        "first-calls-agree",
        runs::first_calls_agree,
        "once the nodes have caught up with any fault, no on-demand run is stopped except as idle, for a move or a leave, by a command, \
         because its id has the state of another kind, or because its start has skipped a racing call with another spec",
    ),
    row!(
        Safety,
        "on demand",
        "idle-is-not-terminated",
        runs::idle_is_not_terminated,
        "no on-demand run is told that it was terminated, unless a user has terminated or deleted its child",
    ),
    row!(
        Safety,
        "on demand",
        "idle-runs-are-idle",
        runs::idle_runs_are_idle,
        "a run that is stopped as idle has had no request for its timeout, or for 5 s in place of a move, unless its node has a limit; \
         and it has no stream",
    ),
    row!(
        Safety,
        "on demand",
        "stops-await-work",
        jobs::stops_await_work,
        "a run that has work is not idle, and is stopped for a move or a leave only when its grace period or the leave has run out of \
         time",
    ),
    row!(
        Safety,
        "on demand",
        "graces-end",
        jobs::graces_end,
        "once the nodes have caught up with any fault, work holds a stop up only for its grace period, and in the end every run may begin \
         work",
    ),
    row!(
        Safety,
        "on demand",
        "leaves-hold-work",
        jobs::leaves_hold_work,
        "a node that leaves begins only work that running work has asked for",
    ),
    row!(
        Safety,
        "on demand",
        "awaited-work-begins",
        jobs::awaited_work_begins,
        "once the nodes have caught up with any fault, work that running work has asked for begins or moves while a leaving node waits \
         for other work",
    ),
    row!(
        Safety,
        "on demand",
        "lingering-ends",
        jobs::lingering_ends,
        "once the nodes have caught up with any fault, a node that leaves starts children only while it waits for work",
    ),
    row!(
        Safety,
        "on demand",
        "work-outlasts-outages",
        half_working::work_outlasts_outages,
        "the save of a run that has work does not fail while the store is away for all nodes",
    ),
    row!(
        Safety,
        "on demand",
        "leaves-await-commits",
        half_working::leaves_await_commits,
        "a save on a leaving node does not fail while the store is away for all nodes, until the leave has run out of time",
    ),
    row!(
        Liveness,
        "on demand",
        "cut-off-work-ends",
        half_working::cut_off_work_ends,
        "the save of a run that has work fails within 25 s and a lease if only its node can't save",
    ),
    row!(
        Safety,
        "on demand",
        "idle-actors-stay-dormant",
        dormancy::idle_actors_stay_dormant,
        "once the nodes have caught up with any fault, an actor that was not in use starts again only for a call or a message, after a \
         failure, or after all nodes have left",
    ),
    row!(
        Safety,
        "on demand",
        "actors-are-passed-on",
        dormancy::actors_are_passed_on,
        "once the nodes have caught up with any fault, a node that leaves stops its actors without tasks at once if another node stays, \
         and after 10 s if only the store fails",
    ),
    row!(
        Safety,
        "on demand",
        "actors-with-work-start-again",
        dormancy::actors_with_work_start_again,
        "once the nodes have caught up with any fault, an actor that is stopped with work starts again within 10 s, unless all nodes \
         leave",
    ),
    row!(
        Safety,
        "on demand",
        "idle-stops-await-the-store",
        runs::idle_stops_await_the_store,
        "no run is stopped as idle while the store is down, unless a leave has timed out, or has waited 10 s for an actor",
    ),
    row!(
        Safety,
        "on demand",
        "nodes-keep-their-limit",
        runs::nodes_keep_their_limit,
        "a new child or a dormant actor starts only if its node has room, of which a child that another one calls has an eighth more",
    ),
    row!(
        Safety,
        "on demand",
        "streams-are-whole",
        streams::streams_are_whole,
        "items arrive in order and within the window, and only a complete stream ends without an error",
    ),
    row!(
        Safety,
        "on demand",
        "streams-end",
        streams::streams_end,
        "once the nodes have caught up with any fault, a stream ends soon after its run, with the error that says why",
    ),
    row!(
        Liveness,
        "on demand",
        "nothing-is-left",
        runs::nothing_is_left,
        "when all calls have ended, no node keeps an idle child, a call or a stream",
    ),
    row!(
        Safety,
        "on demand",
        "kinds-do-not-mix",
        calls::kinds_do_not_mix,
        "an on-demand call is never taken by a run of another type",
    ),
    row!(
        Safety,
        "on demand",
        "deletes-are-final",
        calls::deletes_are_final,
        "after a delete has returned, no call reaches a run with the deleted state, as long as no member is lost or cut off",
    ),
    row!(
        Safety,
        "operators",
        "plans-come-true",
        operators::plans_come_true,
        "after a change of members, children run where its plan has said, and after a drain within seconds",
    ),
    row!(
        Safety,
        "operators",
        "drains-name-what-stays",
        operators::drains_name_what_stays,
        "a drained node lists exactly the children that still run on it, as unable to move",
    ),
    row!(
        Safety,
        "operators",
        "explanations-are-true",
        operators::explanations_are_true,
        "a child that may move runs on the candidate that is called its owner, and on none without one",
    ),
    row!(
        Safety,
        "operators",
        "restarts-run-again",
        operators::restarts_run_again,
        "a restart is refused, or gives one new run of the same version",
    ),
    row!(
        Safety,
        "operators",
        "suspended-stays-down",
        overrides::suspended_stays_down,
        "when a suspend returns, every run of its child has been told to stop, and none begins before a resume or a terminate, unless a \
         fault intervenes or all nodes stop without a store",
    ),
    row!(
        Liveness,
        "operators",
        "suspensions-end",
        overrides::suspensions_end,
        "a child is not suspended after a resume, nor after it was terminated and started again",
    ),
    row!(
        Safety,
        "operators",
        "suspended-states-are-kept",
        overrides::suspended_states_are_kept,
        "a resumed child gets the state that it has handed over, whichever nodes have left since, unless a fault or a crash intervenes",
    ),
    row!(
        Liveness,
        "operators",
        "moves-are-followed",
        overrides::moves_are_followed,
        "a moved child runs on the node to which it was moved, if that one can run it, also after crashes and restarts",
    ),
    row!(
        Safety,
        "operators",
        "balanced-children-rest",
        balance::balanced_children_rest,
        "the balancer does not move a child twice within 10 minutes",
    ),
    row!(
        Liveness,
        "operators",
        "loads-are-balanced",
        balance::loads_are_balanced,
        "15 minutes after the last change, no node has over 1.2 times its share of the load while its children would fit elsewhere, \
         unless it has just been handed a child, or a child may have reported less after a move",
    ),
    row!(
        Safety,
        "operators",
        "moves-must-show",
        balance::moves_must_show,
        "the balancer moves no child to a node on which a fifth of its share has arrived and reports no load",
    ),
    row!(
        Safety,
        "messages",
        "money-is-conserved",
        messages::money_is_conserved,
        "no transaction of a node changes the sum of all balances and pending credits, unless a user deletes an account",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "messages-count-once",
        messages::messages_count_once,
        "a message is stored once, and is consumed by exactly the transaction that saves its effect",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "nothing-is-early",
        messages::nothing_is_early,
        "no message is fetched before the store's clock shows its due time",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "cancels-are-final",
        messages::cancels_are_final,
        "an alarm that was cancelled, replaced or deleted with its state reaches no run that can still save",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "messages-keep-order",
        messages::messages_keep_order,
        "messages without a due time take effect in the order of their sender, unless the earlier one has failed or was fetched \
         twice, or the store's clock was set back",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "alarms-take-turns",
        messages::alarms_and_messages_take_turns,
        "once the nodes have caught up with any fault, a due alarm waits for at most three fetches of other messages in a row, and so \
         does a message for alarms",
    ),
    row!(
        Safety,
        "messages",
        "carried-are-new",
        messages::carried_are_new,
        "a run that can commit takes a message from a wake call only if no run has fetched or handled it"
    ),
    row!(
        Safety,
        "messages",
        "failures-count",
        messages::failures_count,
        "the attempt after a reported failure is at least the second"
    ),
    row!(
        Safety,
        "messages",
        "one-attempt-is-uncounted",
        messages::one_attempt_is_uncounted,
        "a handler gets a message at most once without the store counting the attempt first"
    ),
    row!(
        Safety,
        "messages",
        "poison-is-isolated",
        messages::poison_is_isolated,
        "a message that has ended a run is fetched alone from then on, unless it was also reported as failed",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "stops-count-no-attempt",
        messages::stops_count_no_attempt,
        "a message that a stopping run gives back has no attempt counted for that run",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "kinds-wake-apart",
        messages::kinds_wake_apart,
        "once the nodes have caught up with any fault, a due message wakes its receiver within 1.5 s, whatever the backlog of other kinds",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "kinds-move-apart",
        messages::kinds_move_apart,
        "each move of messages from outside takes some of every kind that has any, whatever the backlog of other kinds",
    ),
    row!(
        Safety,
        "messages",
        "callers-go-first",
        messages::callers_go_first,
        "once the nodes have caught up with any fault, a child that a caller waits for gets room before those that only have messages",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "wakes-are-kept",
        messages::wakes_are_kept,
        "the receiver of every stored message has a wake time: at its next attempt, or within 30 s",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "messages-prevent-idle",
        messages::messages_prevent_idle,
        "no run is stopped as idle while it has a message to acknowledge",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "knocks-are-bounded",
        messages::wake_calls_are_bounded,
        "no node has more than 576 open wake calls for one kind",
    )
    .of_nodes(),
    row!(
        Liveness,
        "messages",
        "messages-arrive",
        messages::messages_arrive,
        "after healing, every due message is acknowledged if its receiver exists or is on demand",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "rows-match-state",
        messages::rows_match_state,
        "the stored rows of an account change with its stored state and go with it, and in no other way",
    )
    .of_nodes(),
    row!(
        Safety,
        "messages",
        "reads-match-state",
        messages::reads_match_state,
        "a run reads the rows of its last confirmed commit or of a later one of its own, or gets an error",
    )
    .of_nodes(),
];
