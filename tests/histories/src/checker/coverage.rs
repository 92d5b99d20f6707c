//! Whether a run has tested anything. An empty history is linearizable, so a cluster that refuses every call would pass otherwise.

use crate::history::{History, Phase, Record};
use crate::workload::{ActorId, Change, Kind, Operation, Query, Workload};

/// The acknowledged writes that the actors of each kind need. Runs usually have hundreds, but faults can keep the store from working for
/// nearly all of the time.
const WRITES_MIN: usize = 10;

/// The answered reads in the calm phase that the actors of each kind need. Runs have 60 to 100.
const CALM_READS_MIN: usize = 10;

/// Describes what the history lacks.
pub(super) fn gaps(history: &History) -> Vec<String> {
    let mut gaps = Vec::new();
    for kind in Kind::ALL {
        let name = kind.name();
        let answered: Vec<&Record> = ActorId::of_kind(kind).into_iter().flat_map(|id| answered(history, id)).collect();
        let writes = answered.iter().filter(|record| is_write(record.invocation.operation)).count();
        if writes < WRITES_MIN {
            gaps.push(format!("the history is nearly empty: the kind {name} has acknowledged {writes} writes"));
        }
        let calm_reads = answered.iter().filter(|record| record.invocation.phase == Phase::Calm).count();
        if calm_reads < CALM_READS_MIN {
            gaps.push(format!("the history is nearly empty: the kind {name} has answered {calm_reads} calm reads"));
        }
    }

    let unread: Vec<String> =
        ActorId::all().into_iter().filter(|actor| !has_final_reads(history, *actor)).map(|id| id.to_string()).collect();
    if !unread.is_empty() {
        gaps.push(format!("the final read has failed for {}", unread.join(", ")));
    }
    gaps
}

fn answered(history: &History, actor: ActorId) -> impl Iterator<Item = &Record> {
    let records = history.actors.get(&actor).into_iter().flatten();
    records.filter(|record| record.reply().is_some())
}

fn is_write(operation: Operation) -> bool {
    !matches!(operation, Operation::Read(_) | Operation::ReadWithKey(_) | Operation::Call(Change::SaveAndGet))
}

fn has_final_reads(history: &History, actor: ActorId) -> bool {
    let mut has_value = false;
    let mut has_list = false;
    for record in answered(history, actor).filter(|record| record.invocation.phase == Phase::Final) {
        has_value |= record.invocation.operation == Operation::Call(Change::SaveAndGet);
        has_list |= record.invocation.operation == Operation::Read(Query::List);
    }
    has_value && (has_list || actor.workload != Workload::Log)
}
