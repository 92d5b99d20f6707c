//! The measurements of a fault on processes and in the simulator, and the table that compares them.

use std::fmt;
use std::time::Duration;

use haulout::Event;
use haulout::proto::Time;
use haulout_sim::history::History;
use haulout_sim::journal::Journal;
use haulout_sim::scenario::Expect;
use haulout_sim::{Ran, Scenario, measures};

/// The measured effects of a fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Measurements {
    /// The total time that monitors ran twice, excluding time in which one of the copies was paused.
    pub(crate) duplicates: Duration,
    /// The total time that monitors ran nowhere.
    pub(crate) orphans: Duration,
    /// The time from the first fault until the first node reported a member as down.
    pub(crate) detection: Option<Duration>,
    /// The time from the end of all faults until all listings agreed with each other and with the journal.
    pub(crate) convergence: Option<Duration>,
}

impl Measurements {
    /// Computes them from the monitors' journal and the times at which nodes reported a member as down.
    pub(crate) fn of(journal: &Journal, history: &History, now: Time, fault: Time, losses: &[Time]) -> Measurements {
        let detected = losses.iter().filter(|at| **at >= fault).min();
        Measurements {
            duplicates: measures::duplicates(journal, history, now).iter().sum(),
            orphans: measures::orphans(journal, history).iter().sum(),
            detection: detected.map(|at| at.since(fault)),
            convergence: None,
        }
    }

    /// Computes them for a simulated run.
    pub(crate) fn of_run(ran: &Ran) -> Measurements {
        let cluster = &ran.cluster;
        let reported = cluster.nodes().flat_map(|node| cluster.events(node));
        let losses: Vec<Time> =
            reported.filter(|(_, _, event)| matches!(event, Event::MemberDown(_))).map(|(at, ..)| *at).collect();
        let fault = Time::ZERO + first_fault(&ran.scenario);
        let measurements = Measurements::of(cluster.journal(), cluster.history(), cluster.now(), fault, &losses);
        Measurements { convergence: ran.tally.converged_in, ..measurements }
    }

    /// Returns the median of each measurement.
    pub(crate) fn median(all: &[Measurements]) -> Measurements {
        let of = |figure: fn(&Measurements) -> Option<Duration>| {
            let mut sorted: Vec<_> = all.iter().filter_map(figure).collect();
            sorted.sort();
            sorted.get(sorted.len() / 2).copied()
        };
        Measurements {
            duplicates: of(|measurements| Some(measurements.duplicates)).unwrap_or_default(),
            orphans: of(|measurements| Some(measurements.orphans)).unwrap_or_default(),
            detection: of(|measurements| measurements.detection),
            convergence: of(|measurements| measurements.convergence),
        }
    }

    /// Describes the measurements that exceed the expectations.
    pub(crate) fn beyond(&self, expect: &Expect) -> Vec<String> {
        let limits = [
            ("ran twice", Some(self.duplicates), expect.duplicate_max),
            ("ran nowhere", Some(self.orphans), expect.orphan_max),
            ("had not converged", self.convergence, expect.converge_max),
        ];
        let beyond = |(what, is, limit): (&str, Option<Duration>, Option<Duration>)| {
            let is = is?;
            let limit = limit?;
            (is > limit).then(|| format!("monitors {what} for {}, at most {} expected", show(is), show(limit)))
        };
        limits.into_iter().filter_map(beyond).collect()
    }
}

/// When the first fault of a scenario begins.
pub(crate) fn first_fault(scenario: &Scenario) -> Duration {
    let faults = scenario.events.iter().filter(|timed| !timed.act.is_call());
    faults.map(|timed| timed.at).min().unwrap_or(scenario.duration)
}

/// One fault, on processes and in the simulator.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) name: String,
    /// The result on processes, or the reason why the fault can only be simulated.
    pub(crate) real: Result<Measurements, String>,
    pub(crate) simulated: Measurements,
}

/// The table of results, in Markdown.
pub(crate) struct Table(pub(crate) Vec<Row>);

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| fault | ran twice | nowhere | noticed | converged | simulated: twice | nowhere | noticed | converged |"
        )?;
        writeln!(f, "|:---|---:|---:|---:|---:|---:|---:|---:|---:|")?;
        for Row { name, real, simulated } in &self.0 {
            let real = real.as_ref().map_or_else(|_| "only simulated ||| ".into(), cells);
            writeln!(f, "| {name} | {real} | {} |", cells(simulated))?;
        }
        for Row { name, real, .. } in &self.0 {
            if let Err(why) = real {
                writeln!(f, "{name} is only simulated: {why}")?;
            }
        }
        Ok(())
    }
}

fn cells(measurements: &Measurements) -> String {
    let Measurements { duplicates, orphans, detection, convergence } = *measurements;
    let cells = [Some(duplicates), Some(orphans), detection, convergence];
    cells.map(|cell| cell.map_or("-".into(), show)).join(" | ")
}

fn show(duration: Duration) -> String {
    format!("{:.2} s", duration.as_secs_f64())
}
