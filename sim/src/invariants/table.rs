//! Every invariant that is checked from the evidence of a run: its name, its statement and its check.

use super::children::{
    failed_starts, groups, init_calls, leave_stages, node_wait, overlap, placement, rpc, start_reasons, state_transfer,
    supervision, watches,
};
use super::commands::{desired_state, ordering, sets, startup_lists};
use super::nodes::{admission, healing, membership, pauses, resources};
use super::{Checked, Evidence, Invariant};
use crate::checker::verdict::Class::{Liveness, Safety};

/// An invariant, and the form of its check that also counts cases. [`Invariant`] is released and can't get another field.
pub(super) struct Row {
    pub(super) invariant: Invariant,
    pub(super) check: fn(&Evidence<'_>) -> Checked,
}

impl Row {
    /// Marks an invariant that concerns nodes and no scope.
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

/// Every invariant, in the order in which they are checked: causes before what follows from them.
pub const ALL: &[Invariant] = &{
    let mut all = [const { Invariant { ..ROWS[0].invariant } }; ROWS.len()];
    let mut place = 0;
    while place < all.len() {
        all[place] = Invariant { ..ROWS[place].invariant };
        place += 1;
    }
    all
};

pub(super) const ROWS: &[Row] = &[
    row!(
        Safety,
        "hand-over",
        "no-overlap",
        overlap::no_overlap,
        "a child never runs on two nodes that can talk: where two run it, one had seen the other declared down, or had \
         asked it in vain for confirm_timeout, or neither had ever heard of the other; and a fault touched one of them",
    ),
    row!(
        Safety,
        "hand-over",
        "stale-runs-stop",
        pauses::stale_runs_stop,
        "a node that stood still and hears that it was given up meanwhile tells a child to stop in that moment if a member that it \
         knew before runs it too",
    ),
    row!(
        Safety,
        "supervision",
        "done-stays-done",
        supervision::done_stays_done,
        "a Transient child that succeeded and a Temporary child that ended run nowhere again in that life",
    ),
    row!(
        Safety,
        "supervision",
        "epochs-rise",
        supervision::epochs_rise,
        "each run of a life has a higher number than every earlier one, unless a fault kept its node from hearing of that one",
    ),
    row!(
        Safety,
        "supervision",
        "reasons-are-true",
        start_reasons::reasons_are_true,
        "what a child is told of the run before it is so",
    ),
    row!(
        Safety,
        "supervision",
        "states-go-along",
        state_transfer::states_go_along,
        "a child that moves begins with the state that its last run has left, and never with an older one, and is not \
         told that there was none, unless a fault touched one of the two nodes",
    ),
    row!(
        Safety,
        "supervision",
        "restart-intensity",
        supervision::restart_intensity,
        "a child that fails is restarted at once at most max_restarts times per max_restart_window, and otherwise after \
         pauses that double from backoff_min to backoff_max",
    ),
    row!(
        Safety,
        "supervision",
        "failing-moves-on",
        failed_starts::failing_starts_move_on,
        "a child whose starts fail on one node is tried on another one if that runs children of its kind",
    ),
    row!(
        Safety,
        "supervision",
        "stop-budget",
        supervision::stop_budget,
        "a run that is told to stop is told as its spec says, and ends within its shutdown timeout and its abort",
    ),
    row!(
        Safety,
        "supervision",
        "leaves-let-end",
        supervision::leaves_let_end,
        "a node that leaves goes only when nothing runs on it any more",
    ),
    row!(
        Safety,
        "supervision",
        "leaves-in-stages",
        leave_stages::leaves_keep_the_order,
        "a node that leaves gives a child away only when all of lower stages have ended there, or have had their share of the time",
    )
    .of_nodes(),
    row!(
        Safety,
        "supervision",
        "temporary-stays",
        supervision::temporary_stays,
        "a Temporary child, or one that is to stay, is stopped only if a user or a leave says so, or another run of it is there; never to be \
         moved",
    ),
    row!(
        Safety,
        "supervision",
        "nodes-are-awaited",
        node_wait::nodes_are_awaited,
        "a child that is to wait for its node starts on another one only when that time is up",
    ),
    row!(
        Safety,
        "desired state",
        "runs-are-asked-for",
        desired_state::runs_are_asked_for,
        "whatever runs has a spec that a user asked for before",
    ),
    row!(
        Safety,
        "desired state",
        "terminated-stays-terminated",
        desired_state::terminated_stays_terminated,
        "no node that must know of a terminate begins a run of a life that the terminator must have known",
    ),
    row!(
        Safety,
        "desired state",
        "read-your-writes",
        desired_state::read_your_writes,
        "a call on a node finds what the call before it on that node has left, unless calls elsewhere crossed them",
    ),
    row!(
        Safety,
        "desired state",
        "calls-keep-order",
        ordering::calls_keep_order,
        "a call that begins after a terminate, an update or an awaited start was answered, or the end of a child told, sees \
         what that one did, on whichever nodes the two are made, while no member is lost, cut off or new",
    ),
    row!(
        Safety,
        "desired state",
        "takers-ask-anew",
        desired_state::whoever_takes_over_asks_anew,
        "a child is not taken over from a dead runner when a member that its new node counts had seen it end before",
    ),
    row!(
        Safety,
        "desired state",
        "newcomers-know",
        desired_state::newcomers_know_what_is_there,
        "a node that joins accepts no start of a child that all others had before",
    ),
    row!(
        Safety,
        "membership",
        "down-is-final",
        membership::down_is_final,
        "an identity that a node saw go down does not come back there within a day: the same instance only under a new one",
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
        "nobody changes its identity without having been declared down, or more often than that",
    )
    .of_nodes(),
    row!(
        Safety,
        "membership",
        "no-false-alarm",
        membership::no_false_alarm,
        "nobody is declared down who has neither ended nor left, unless a fault touched it or whoever says so",
    ),
    row!(
        Safety,
        "membership",
        "crashes-are-real",
        membership::crashes_are_real,
        "nobody is said to have crashed whose process lives, unless firewalls refused its streams and a fault kept it from \
         answering, and so for two members (or for the only other one), of all that were asked",
    )
    .of_nodes(),
    row!(
        Safety,
        "membership",
        "no-false-conflict",
        membership::no_false_conflict,
        "nobody believes that another process lives at its address where none does",
    )
    .of_nodes(),
    row!(
        Safety,
        "membership",
        "blocked-ways-are-real",
        membership::blocked_ways_are_told,
        "nobody says that packets between it and a member do not arrive, unless a fault touched one of the two",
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
        "the safety net has nothing to put right: whatever it repairs is a bug elsewhere",
    )
    .of_nodes(),
    row!(
        Safety,
        "desired state",
        "no-start-lost",
        desired_state::no_start_lost,
        "an acknowledged start stands unless it was terminated or replaced by a node that held it, beaten by a concurrent \
         one (of which its node tells), or all that ever held it have crashed",
    ),
    row!(
        Liveness,
        "desired state",
        "lists-are-followed",
        startup_lists::lists_are_followed,
        "what a member lists as a start-up child runs; once all list the same, it runs as listed, and what they lack is gone; what \
         users have called for is theirs",
    ),
    row!(
        Safety,
        "desired state",
        "sets-are-exact",
        sets::sets_are_exact,
        "of a set of children exactly those run that its highest revision lists, as listed, unless a fault may have kept members from \
         hearing of it",
    ),
    row!(
        Safety,
        "desired state",
        "no-resurrection",
        desired_state::no_resurrection,
        "what was terminated by a node that knew it is gone for ever once the network is healed",
    ),
    row!(
        Safety,
        "placement",
        "placement",
        placement::children_run_where_they_belong,
        "in a converged cluster each child runs where the pure function over the members puts it",
    ),
    row!(
        Safety,
        "placement",
        "groups-are-even",
        groups::groups_are_even,
        "in a converged cluster the numbers of children that two members have of a group differ by at most one, or are as their weights \
         say, and each runs where the pure function over the group puts it",
    ),
    row!(
        Safety,
        "placement",
        "runs-where-joined",
        admission::runs_are_on_those_who_joined,
        "nothing of a scope runs on a node that takes no part in it or that the cluster has not let in; nobody begins a cluster \
         of its own beside a seed that it can ask, or takes one for a member that can't be let in",
    ),
    row!(
        Liveness,
        "hand-over",
        "overlaps-end",
        overlap::overlaps_end,
        "once two nodes that run one child can talk, one of them is told to stop it within a computed bound",
    ),
    row!(
        Liveness,
        "healing",
        "members-agree",
        healing::members_agree,
        "after healing each node sees exactly the members that there are",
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
        "every call on a node that lives is answered",
    ),
    row!(Liveness, "healing", "rests", healing::rests, "in a converged cluster no run begins or ends"),
    row!(
        Liveness,
        "resources",
        "nothing-left-over",
        resources::nothing_left_over,
        "in a cluster at rest no queue holds anything that is under way",
    )
    .of_nodes(),
    row!(
        Safety,
        "calls to children",
        "asked-once",
        rpc::asked_once,
        "what is asked of a child is taken by one run at most, once",
    ),
    row!(
        Safety,
        "calls to children",
        "calls-tell-the-truth",
        rpc::calls_tell_the_truth,
        "what is said not to have been delivered was taken by no run, and a reply is that of the run that took the request",
    ),
    row!(
        Safety,
        "calls to children",
        "calls-end",
        rpc::calls_end,
        "a call ends within its time, unless a fault touches the node that makes it",
    ),
    row!(
        Safety,
        "calls to children",
        "asks-keep-order",
        rpc::asks_keep_order,
        "what is asked of a child through one node is taken in order, as long as the child stays where it is",
    ),
    row!(
        Safety,
        "calls to children",
        "replies-never-go-back",
        rpc::replies_never_go_back,
        "no reply of a child comes from an older run than one before it",
    ),
    row!(
        Safety,
        "calls to children",
        "no-reply-from-the-down",
        rpc::no_reply_from_the_down,
        "no node accepts a reply from a member that it has declared down, until that has rejoined",
    ),
    row!(
        Safety,
        "calls to children",
        "watches-tell-the-truth",
        watches::watches_tell_the_truth,
        "whoever watches a child is told only of runs and outcomes that there were, and at rest knows the present run",
    ),
    row!(
        Safety,
        "calls to children",
        "called-children-start",
        init_calls::called_children_start,
        "a child that an init waits for begins to start within 3 s, however many others wait for a start slot, unless a fault, \
         a backoff or its absent node holds it up",
    ),
];
