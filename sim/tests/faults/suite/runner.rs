//! Runs a scenario on processes: its timed steps, then the end of all faults, then convergence.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use haulout::BoxError;
use haulout::proto::Time;
use haulout_sim::Scenario;
use tokio::time::sleep;

use super::cluster::Testbed;
use super::links::Links;
use super::measurements::Measurements;
use super::record::Record;
use super::script::Step;
use crate::clock;
use crate::control::Request;
use crate::journal::What;

/// The timeout for convergence after the last fault. It is generous, for loaded machines.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(40);

/// How often convergence is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running scenario.
struct Runner {
    testbed: Testbed,
    record: Record,
    began: u64,
    first_fault: Option<u64>,
}

/// Runs a scenario. Returns its measurements and the violated guarantees.
pub(crate) async fn run_scenario(
    scenario: &Scenario,
    steps: &[(Duration, Step)],
    number: u8,
    dir: &Path,
) -> Result<(Measurements, Vec<String>), BoxError> {
    let mut testbed = Testbed::build(scenario, number, dir).await?;
    let names = testbed.names();
    testbed.start(&names).await?;
    let began = clock::now();
    let mut runner = Runner { testbed, record: Record::new(began, names), began, first_fault: None };
    for (at, step) in steps {
        runner.wait_until(*at).await;
        runner.take(step).await?;
    }
    runner.wait_until(scenario.duration).await;
    let healing = clock::now();
    runner.heal().await?;
    let healed = runner.record.time(clock::now());
    runner.converge().await?;
    let converged = Duration::from_nanos(clock::now() - healing);
    let (measurements, mut broken) = runner.check(healed)?;
    let measurements = Measurements { convergence: Some(converged), ..measurements };
    broken.extend(measurements.beyond(&scenario.expect));
    let running = runner.record.desired.len();
    if let Some(count) = scenario.expect.count.filter(|count| *count != running) {
        broken.push(format!("{running} monitors run in the end instead of {count}"));
    }
    runner.testbed.end().await?;
    Ok((measurements, broken))
}

impl Runner {
    async fn wait_until(&self, at: Duration) {
        let passed = Duration::from_nanos(clock::now() - self.began);
        sleep(at.saturating_sub(passed)).await;
    }

    async fn take(&mut self, step: &Step) -> Result<(), BoxError> {
        let now = clock::now();
        if step.is_fault() {
            self.first_fault.get_or_insert(now);
        }
        match step {
            Step::Go(name, how) => self.testbed.take_down(name, *how).await?,
            Step::Readdress(name) => self.testbed.readdress(name).await?,
            Step::Back(name) => self.testbed.restart(std::slice::from_ref(name)).await?,
            Step::Pause(name) => self.pause(name, true)?,
            Step::Resume(name) => self.pause(name, false)?,
            Step::Links(links) => self.link(links).await?,
            Step::Start { id, on } => {
                if self.testbed.call(on, Testbed::start_of(id)).await?.is_some() {
                    self.record.started(id);
                }
            }
            Step::Terminate { id, on } => {
                if self.testbed.call(on, Request::Terminate { id: id.clone() }).await?.is_some() {
                    self.record.terminated(id, on, now)?;
                }
            }
        }
        Ok(())
    }

    fn pause(&mut self, name: &str, paused: bool) -> Result<(), BoxError> {
        let now = clock::now();
        match (self.testbed.pause(name, paused)?, paused) {
            (true, true) => self.record.paused(name, now),
            (true, false) => self.record.resumed(name, now),
            (false, _) => {}
        }
        Ok(())
    }

    async fn link(&mut self, links: &Links) -> Result<(), BoxError> {
        let before = clock::now();
        self.testbed.link(links).await?;
        // Filters are set host by host, so old faults last until all are set, and new faults begin before the first is.
        self.record.linked(links, before, clock::now());
        Ok(())
    }

    /// Ends every fault and restarts the nodes that are down.
    async fn heal(&mut self) -> Result<(), BoxError> {
        self.link(&Links::new()).await?;
        let names = self.testbed.names();
        for name in &names {
            self.pause(name, false)?;
        }
        self.testbed.restart(&names).await
    }

    /// Waits until all listings agree with each other and with the journal.
    async fn converge(&mut self) -> Result<(), BoxError> {
        let deadline = clock::now() + CONVERGENCE_TIMEOUT.as_nanos() as u64;
        loop {
            let obstacle = match self.testbed.agree(&self.record.desired).await {
                Ok(places) => self.differs_from(places)?,
                Err(obstacle) => Some(obstacle),
            };
            match obstacle {
                None => return Ok(()),
                Some(why) if clock::now() > deadline => {
                    return Err(format!("it had not converged after {CONVERGENCE_TIMEOUT:?}: {why}").into());
                }
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    fn differs_from(&mut self, places: BTreeMap<String, String>) -> Result<Option<String>, BoxError> {
        self.testbed.read_journals()?;
        let journal = self.record.journal(self.testbed.entries(), self.testbed.kills())?;
        let running = self.record.running(&journal);
        let listed: BTreeMap<_, _> = places.into_iter().map(|(id, node)| (id, vec![node])).collect();
        let wrong = running.iter().find(|(id, nodes)| listed.get(*id) != Some(nodes));
        let missing = listed.keys().find(|id| !running.contains_key(*id));
        Ok(match (wrong, missing) {
            (Some((id, nodes)), _) => Some(format!("{id} runs on {nodes:?} and is listed on {:?}", listed.get(id))),
            (None, Some(id)) => Some(format!("{id} is listed and runs nowhere")),
            (None, None) => None,
        })
    }

    fn check(&mut self, healed: Time) -> Result<(Measurements, Vec<String>), BoxError> {
        self.testbed.read_journals()?;
        let entries = self.testbed.entries();
        let journal = self.record.journal(entries, self.testbed.kills())?;
        let losses: Vec<Time> =
            entries.iter().filter(|entry| entry.what == What::Lost).map(|entry| self.record.time(entry.at)).collect();
        let fault = self.record.time(self.first_fault.unwrap_or(self.began));
        let now = self.record.time(clock::now());
        let measurements = Measurements::of(&journal, self.record.history(), now, fault, &losses);
        Ok((measurements, self.record.broken(&journal, healed)))
    }
}
