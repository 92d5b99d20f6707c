//! Checks that acknowledged commands and completions are durable.
//!
//! A command in doubt may take effect at any later time, and one that failed never does. So a child has a set of allowed specs at each
//! moment: those of all commands that no acknowledged command has superseded. [`Model`] computes that set. The store, a node after a cold
//! start and the final cluster must each have one of them.

use std::collections::{BTreeMap, BTreeSet};

use haulout::proto::{Command, Reply, Time};
use haulout::{
    ApplyError, ChildId, ChildSpec, DurabilityError, Event, Restart, Spec, StartError, TerminateError, UpdateError,
};

use super::{has_outsider, life_of};
use crate::base::trace::At;
use crate::checker::history::Call;
use crate::checker::journal::{Ending, Run};
use crate::checker::scope_view::View;
use crate::checker::store_log::{NEVER, RowChange};
use crate::checker::verdict::Violation;
use crate::invariants::children::singletons::may_be_dropped;
use crate::invariants::command_index::toggles;
use crate::invariants::{Cases, Checked, Evidence};

/// Checks that two nodes with the store have not both acknowledged the start of a new child. That is judged until anything else may have
/// written or removed the child.
fn check_first_starts(view: &View<'_>, id: &ChildId) -> Result<(), Violation> {
    let is_new = |call: &&Call| matches!((&call.command, &call.answer), (Command::Start { spec, .. }, Some((_, Reply::Started(Ok(true))))) if spec.id() == id);
    let answers = view.history.calls.iter().filter(is_new).filter_map(|call| Some(call.answer.as_ref()?.0));
    let Some(second) = Vec::from_iter(BTreeSet::from_iter(answers)).get(1).copied() else { return Ok(()) };
    let may_have_ended =
        view.history.calls.iter().filter(|call| call.called <= second).any(|call| match &call.command {
            Command::Start { spec, .. } => {
                spec.id() == id && (spec.spec().restart != Restart::Permanent || fate_of(call) == Fate::InDoubt)
            }
            Command::Terminate { id: other, .. } | Command::Delete { id: other, .. } => other == id,
            Command::Update { spec, .. } => spec.id() == id,
            Command::Apply { set, .. } => id.as_bytes().starts_with(set.mark().as_bytes()),
            _ => false,
        });
    let was_removed =
        rows_of(view, id).iter().any(|change| change.at <= second && stored_at(view, id, change.at).is_none());
    if may_have_ended || was_removed || has_outsider(view, Time::ZERO, second) {
        return Ok(());
    }
    Err(Violation::safety("commands-are-durable", second, format!("two starts of {id} were both acknowledged as new"))
        .of(id))
}

/// What one command says about one child.
#[derive(Clone, Copy)]
struct Effect<'a> {
    /// `None` if the child is gone.
    spec: Option<&'a Spec>,
    called: Time,
    /// When it was acknowledged as durable; `NEVER` if it is in doubt.
    acknowledged: Time,
}

/// What the reply to a command says about its effect.
#[derive(Clone, Copy, PartialEq)]
enum Fate {
    Done,
    /// The child was not found.
    Absent,
    InDoubt,
    Failed,
}

fn fate_of(call: &Call) -> Fate {
    let of_store = |error: &DurabilityError| match error {
        DurabilityError::NotApplied(_) => Fate::Failed,
        DurabilityError::NotDurable(_) => Fate::InDoubt,
    };
    let Some((_, reply)) = &call.answer else { return Fate::InDoubt };
    match reply {
        _ if call.instance.is_none() => Fate::Failed,
        Reply::Started(Ok(_)) | Reply::Updated(Ok(_)) | Reply::Terminated(Ok(())) | Reply::Applied(Ok(_)) => Fate::Done,
        Reply::Updated(Err(UpdateError::NotFound)) | Reply::Terminated(Err(TerminateError::NotFound)) => Fate::Absent,
        Reply::Started(Err(StartError::Store(error)))
        | Reply::Updated(Err(UpdateError::Store(error)))
        | Reply::Terminated(Err(TerminateError::Store(error)))
        | Reply::Applied(Err(ApplyError::Store(error))) => of_store(error),
        Reply::Started(Err(_)) | Reply::Updated(Err(UpdateError::Spec(_))) => Fate::Failed,
        _ => Fate::InDoubt,
    }
}

/// The effects of all commands, by child.
struct Model<'a> {
    view: &'a View<'a>,
    effects: BTreeMap<&'a ChildId, Vec<Effect<'a>>>,
    /// The start-up children that the lists of the nodes disagree about, and the rows of such listers. They come and go without a command.
    relisted: BTreeSet<&'a ChildId>,
    excused: usize,
}

impl<'a> Model<'a> {
    fn of(view: &'a View<'a>) -> Self {
        let mut model = Model { view, effects: BTreeMap::new(), relisted: BTreeSet::new(), excused: 0 };
        model.add_startup_children();
        let applied = view.history.calls.iter().flat_map(|call| match &call.command {
            Command::Apply { set, .. } => set.children(),
            _ => &[],
        });
        let applied: BTreeSet<&ChildId> = applied.map(ChildSpec::id).collect();

        for call in &view.history.calls {
            match &call.command {
                Command::Start { spec, .. } | Command::Update { spec, .. } => {
                    model.add(call, spec.id(), Some(spec.spec()))
                }
                Command::Terminate { id, .. } => model.add(call, id, None),
                Command::Apply { set, .. } => {
                    for child in set.children() {
                        model.add(call, child.id(), Some(child.spec()));
                    }
                    for id in applied.iter().filter(|id| set.lacks(id)) {
                        model.add(call, id, None);
                    }
                }
                _ => {}
            }
        }
        model
    }

    fn add_startup_children(&mut self) {
        let lists = self.view.history.calls.iter().filter_map(|call| match &call.command {
            Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _) => Some(&setup.children),
            _ => None,
        });
        for child in lists.clone().flatten() {
            if !lists.clone().all(|list| list.contains(child)) {
                self.relisted.insert(child.id());
            }
            let listed = Effect { spec: Some(child.spec()), called: Time::ZERO, acknowledged: Time::ZERO };
            self.effects.insert(child.id(), vec![listed]);
        }
    }

    fn add(&mut self, call: &Call, id: &'a ChildId, spec: Option<&'a Spec>) {
        if spec.is_some_and(|spec| may_be_dropped(&self.view.history, &spec.kind)) {
            self.relisted.insert(id);
        }
        let fate = fate_of(call);
        let called = call.called;
        let effects = self.effects.entry(id).or_default();
        if fate == Fate::Failed {
            return;
        }

        let mut acknowledged = NEVER;
        if fate != Fate::InDoubt
            && let Some((answered, _)) = call.answer
        {
            let log = self.view.cluster.store_log();
            // A restore may have undone the commit, and a node without the store acknowledges without one. The command then counts as in
            // doubt.
            if log.may_be_lost(called, answered) || has_outsider(self.view, called, answered) {
                self.excused += 1;
            } else {
                acknowledged = answered;
            }
        }
        let spec = if fate == Fate::Absent { None } else { spec };
        effects.push(Effect { spec, called, acknowledged });
    }

    /// Returns the specs that a child may have at `at`, given the commands that were acknowledged by `known`. `None` stands for no child.
    fn allowed(&self, id: &ChildId, known: Time, at: Time) -> Vec<Option<&'a Spec>> {
        let effects = self.effects.get(id).map_or(&[][..], Vec::as_slice);
        let acknowledged =
            effects.iter().filter(|effect| effect.acknowledged <= known && effect.acknowledged > Time::ZERO);
        let last_call = acknowledged.map(|effect| effect.called).max();
        let current = effects
            .iter()
            .filter(|effect| effect.called <= at && last_call.is_none_or(|last| effect.acknowledged >= last));
        let mut allowed: Vec<_> = current.map(|effect| effect.spec).collect();

        // A child may also be gone without a command: it has completed, or it is Temporary and may have ended with its node.
        let has_completed = |spec: &&Spec| {
            let is_done = |run: &Run| run.is_done() && run.ended <= Some(at) && *run.spec == **spec;
            spec.restart == Restart::Temporary || self.view.journal.of(id).any(is_done)
        };
        if last_call.is_none() || allowed.iter().flatten().any(has_completed) {
            allowed.push(None);
        }
        allowed
    }

    /// Whether a suspend or a resume has written this spec again. Like an update, it outlasts a terminate that was under way at that time.
    fn is_kept_by_toggle(&self, id: &ChildId, spec: &Spec, at: Time) -> bool {
        let effects = self.effects.get(id).map_or(&[][..], Vec::as_slice);
        toggles(&self.view.history, id).filter(|toggle| toggle.called <= at).any(|toggle| {
            let answered = toggle.answer.as_ref().map_or(NEVER, |(answered, _)| *answered);
            let mut since = effects.iter().filter(|effect| (toggle.called..=at).contains(&effect.acknowledged));
            since.all(|effect| effect.spec.is_none() && effect.called <= answered)
                && self.allowed(id, toggle.called, toggle.called).contains(&Some(spec))
        })
    }

    /// Checks what `holder` has of a child.
    fn check(&self, holder: &str, id: &ChildId, held: Option<&Spec>, at: Time) -> Result<(), Violation> {
        let allowed = self.allowed(id, at, at);
        // No command has a suspension in its spec. `suspended-stays-down` and `suspensions-end` judge that part.
        let unsuspended = held.map(without_suspension);
        if self.relisted.contains(id) || allowed.contains(&unsuspended.as_ref()) {
            return Ok(());
        }
        if unsuspended.is_some_and(|spec| self.is_kept_by_toggle(id, &spec, at)) {
            return Ok(());
        }

        let show =
            |spec: &Option<&Spec>| spec.map_or("nothing".into(), |spec| format!("{} {:?}", spec.kind, spec.args));
        let allowed: Vec<String> = allowed.iter().map(show).collect();
        let detail = format!("{holder} has {}, but the commands allow only {}", show(&held), allowed.join(" or "));
        Err(Violation::safety("commands-are-durable", at, detail).of(id))
    }

    /// Checks the children of each node that began a cluster, against the commands that were acknowledged before it started.
    fn check_cold_starts(&self) -> Result<(), Violation> {
        let view = self.view;
        for founding in view.cluster.store_log().foundings.iter().filter(|founding| founding.scope == view.scope) {
            let Some(children) = &founding.children else { continue };
            let Some(life) = life_of(view, founding.instance) else { continue };
            for id in self.effects.keys().filter(|id| !self.relisted.contains(*id)) {
                let is_listed = children.iter().any(|child| child.id == **id);
                if self.allowed(id, life.from, founding.at).iter().all(|spec| spec.is_some() != is_listed) {
                    let detail = format!("after a cold start the child is {}", if is_listed { "back" } else { "lost" });
                    return Err(Violation::safety("commands-are-durable", founding.at, detail).of(id).on(life.node));
                }
            }
        }
        Ok(())
    }
}

fn without_suspension(spec: &Spec) -> Spec {
    let mut labels = Vec::new();
    for (name, value) in &spec.node_selector {
        if &**name != "haulout:options" {
            labels.push((name.clone(), value.clone()));
            continue;
        }
        let others = Vec::from_iter(value.split(',').filter(|option| !option.starts_with("suspended:")));
        if !others.is_empty() {
            labels.push((name.clone(), others.join(",").into()));
        }
    }
    let mut spec = spec.clone();
    spec.node_selector = labels.into();
    spec
}

fn rows_of<'a>(view: &'a View<'_>, id: &ChildId) -> &'a [RowChange] {
    view.cluster.store_log().rows.get(&(view.scope, id.clone())).map_or(&[], Vec::as_slice)
}

/// Returns the logical clock and the spec of the live child that the store had at a time.
fn stored_at<'a>(view: &'a View<'_>, id: &ChildId, at: Time) -> Option<(u64, &'a Spec)> {
    let record = rows_of(view, id).iter().rfind(|change| change.at <= at)?.record.as_ref()?;
    (!record.is_ended()).then(|| (record.birth, &*record.value.spec))
}

/// Whether the store has the spec of a start that it has refused, and that has yet to be answered. A late copy of its write is stored if the
/// child that has kept it out was removed meanwhile. The start is answered only when the store has removed that copy.
fn is_late_first_write(view: &View<'_>, id: &ChildId, stored: Option<&Spec>, at: Time) -> bool {
    view.history.calls.iter().any(|call| {
        let Command::Start { spec, .. } = &call.command else { return false };
        let Some((answered, Reply::Started(Err(StartError::AlreadyStarted { .. })))) = &call.answer else {
            return false;
        };
        let has_rival_ended = || {
            rows_of(view, id).iter().any(|change| change.record.is_none() && (call.called..=at).contains(&change.at))
        };
        spec.id() == id && Some(spec.spec()) == stored && at < *answered && has_rival_ended()
    })
}

/// Checks that no version returns to the store after its removal. A start in doubt may take effect late, but not that late.
fn check_removals(view: &View<'_>, id: &ChildId) -> Result<(), Violation> {
    let log = view.cluster.store_log();
    for change in rows_of(view, id) {
        let Some(record) = &change.record else { continue };
        let Some(&removed) = log.removals.get(&(view.scope, record.dot)) else { continue };
        if removed < change.at && !log.may_be_lost(removed, change.at) {
            let detail = format!("the store has a version that was removed at {}", At(removed));
            return Err(Violation::safety("commands-are-durable", change.at, detail).of(id));
        }
    }
    Ok(())
}

/// Checks the store against the model at every acknowledgement and every change of a row. Then it checks the converged cluster, and each
/// node that has begun a cluster.
pub(in crate::invariants) fn commands_are_durable(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let now = evidence.view.cluster.now();
    if !view.cluster.has_store() {
        return Ok(Cases::default());
    }

    let model = Model::of(view);
    let mut cases = Cases::excused(model.excused);
    for (id, effects) in &model.effects {
        let acknowledged = effects.iter().map(|effect| effect.acknowledged).filter(|at| *at != NEVER);
        cases += Cases::judged(acknowledged.clone().count());
        let times: BTreeSet<Time> = acknowledged.chain(rows_of(view, id).iter().map(|change| change.at)).collect();
        for at in times {
            let stored = stored_at(view, id, at).map(|(_, spec)| spec);
            let verdict = model.check("the store", id, stored, at);
            if verdict.is_err() && is_late_first_write(view, id, stored, at) {
                cases += Cases::excused(1);
                continue;
            }
            verdict?;
        }
        check_removals(view, id)?;
        check_first_starts(view, id)?;

        let run = view.journal.of(id).find(|run| run.is_alive() && evidence.core.contains(&run.node));
        let is_listed = evidence.converged.map(|children| children.iter().any(|child| child.id == **id));
        if is_listed == Some(run.is_some()) {
            model.check("the cluster", id, run.map(|run| &*run.spec), now)?;
        }
    }
    model.check_cold_starts()?;
    Ok(cases)
}

/// Returns how many versions a run may belong to. Concurrent starts of one spec can have the same logical clock.
fn versions_like(view: &View<'_>, run: &Run) -> usize {
    let all = view.cluster.store_log().versions.get(&(view.scope, run.id.clone()));
    all.into_iter()
        .flatten()
        .filter(|version| version.birth == run.epoch.birth && version.value.spec == run.spec)
        .count()
}

/// Checks that a node reports a completion only when the store no longer has that version, and that the version does not return. Otherwise
/// a cold start would run the child again.
pub(in crate::invariants) fn completions_are_durable(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    for life in view.history.lives.iter().filter(|life| view.cluster.lease_of(life.instance).is_some()) {
        let mut reports: BTreeMap<&ChildId, usize> = BTreeMap::new();
        let events = view.events(life.node).skip_while(|(before, ..)| *before < life.told_before);
        for (_, at, event) in events.take_while(|(_, at, _)| *at <= life.to.unwrap_or(NEVER)) {
            let Event::ChildCompleted { id, .. } = event else { continue };
            let reported = reports.entry(id).or_default();
            *reported += 1;

            let is_done = |run: &Run| run.instance == life.instance && run.is_done() && run.ended <= Some(at);
            let journal = view.cluster.journal();
            let rows = rows_of(view, id);
            let runs = journal.runs().iter().enumerate().filter(|(_, run)| run.scope == view.scope && run.id == *id);
            let done = Vec::from_iter(runs.filter(|(_, run)| is_done(run)));
            let first_end = done.first().and_then(|(_, run)| run.ended).unwrap_or(at);

            let since = &rows[rows.iter().rposition(|change| change.at <= at).unwrap_or(0)..];
            let stored =
                || since.iter().filter_map(|change| change.record.as_ref()).filter(|record| !record.is_ended());
            let has_ended = |version| stored().all(|record| record.dot != version);
            // A report does not name its run, so there must be as many ended versions as reports.
            let ended = done.iter().filter(|(entry, _)| journal.version(*entry).is_some_and(has_ended)).count();
            if cases.judges(view.cluster.store_log().may_be_lost(first_end, at)) && ended < *reported {
                let detail = format!("its completion was reported at {}, but the store has it then or later", At(at));
                return Err(Violation::safety("completions-are-durable", at, detail).of(id).on(life.node));
            }
        }
    }
    Ok(cases)
}

/// Checks that a version of a Temporary child runs at most once on nodes with the store. Runs that look alike may be of different versions,
/// so there may be as many as the store has seen such versions. A restore may lose the record of the first run.
pub(in crate::invariants) fn temporaries_run_once(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let mut cases = Cases::default();
    let is_recorded = |run: &&Run| {
        run.spec.restart == Restart::Temporary
            && run.ending != Some(Ending::Declined)
            && view.cluster.lease_of(run.instance).is_some()
    };
    let runs: Vec<&Run> = view.journal.runs().iter().filter(is_recorded).collect();
    for (place, run) in runs.iter().enumerate() {
        let is_same =
            |other: &&&Run| other.id == run.id && other.epoch.birth == run.epoch.birth && other.spec == run.spec;
        let earlier: Vec<_> = runs[..place].iter().filter(is_same).collect();
        let first_stored = rows_of(view, &run.id).first().map_or(Time::ZERO, |change| change.at);
        // A run is recorded before it begins, so a backup from after that has the record. One that is lost stays lost.
        let is_record_lost = |last: &&&Run| view.cluster.store_log().may_be_lost(first_stored, last.began);
        let is_excused = earlier.last().is_some_and(is_record_lost);
        if cases.judges(is_excused) && earlier.len() >= versions_like(view, run).max(1) {
            let detail = format!("its version has run on {} before", view.cluster.name(earlier[0].node));
            return Err(Violation::safety("temporaries-run-once", run.began, detail).of(&run.id).on(run.node));
        }
    }
    Ok(cases)
}
