//! The steps of the scenario, and the expectations for each.

use std::collections::BTreeSet;
use std::time::Duration;

use haulout::BoxError;

use crate::checker::{Finding, History, few, spread};
use crate::clock::{self, show};
use crate::control::{Answer, Request};
use crate::orchestrator::Orchestrator;
use crate::prompt;

const FORMED_WITHIN: Duration = Duration::from_secs(20);
const STARTED_WITHIN: Duration = Duration::from_secs(10);
/// Failure detection takes about 2 s with the profile `local`.
const FAILED_OVER_WITHIN: Duration = Duration::from_secs(15);
const MOVED_WITHIN: Duration = Duration::from_secs(15);
const TERMINATED_WITHIN: Duration = Duration::from_secs(5);
const LISTED_WITHIN: Duration = Duration::from_secs(10);
/// Less than `sync_interval`, so that a start or move that had to wait for anti-entropy is detected.
const PROMPT_MAX: Duration = Duration::from_secs(1);
/// Moves are considered complete when no monitor has started or stopped for this long.
const QUIET: Duration = Duration::from_secs(1);
/// The number of monitors from which at least one is expected to move. Each moves with a probability of at least a quarter (three
/// nodes after the join), and 0.75 to the power of 18 is half a percent.
const MOVE_EXPECTED_FROM: usize = 18;

/// The options that the user chose.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) nodes: usize,
    pub(crate) duration: Duration,
    pub(crate) keep: bool,
    /// The services are the built-in listeners, so every check must succeed.
    pub(crate) all_up: bool,
}

/// The number of pauses between steps, during which the cluster is watched.
const PAUSES: u32 = 4;

/// A running scenario.
pub(crate) struct Scenario<'a> {
    orchestrator: &'a mut Orchestrator,
    script: Script,
    findings: Vec<Finding>,
    results: Vec<(&'static str, String)>,
    /// The monitors that were terminated, with the time of each request.
    terminated: Vec<(String, u64)>,
}

/// Runs the scenario and stops the cluster. Returns whether every expectation held.
pub(crate) async fn run(orchestrator: &mut Orchestrator, script: Script) -> bool {
    let mut scenario =
        Scenario { orchestrator, script, findings: Vec::new(), results: Vec::new(), terminated: Vec::new() };
    let outcome = scenario.run_steps().await;
    scenario.finish(outcome).await
}

impl Scenario<'_> {
    async fn run_steps(&mut self) -> Result<(), BoxError> {
        self.form().await?;
        self.start_monitors().await?;
        self.ask_monitors().await?;
        self.pause().await?;
        self.kill_a_node().await?;
        self.pause().await?;
        self.let_a_process_join().await?;
        self.pause().await?;
        self.terminate_a_monitor().await?;
        self.pause().await?;
        if self.script.keep {
            self.terminated.extend(prompt::interact(self.orchestrator).await?);
        }
        Ok(())
    }

    async fn form(&mut self) -> Result<(), BoxError> {
        let count = self.script.nodes;
        self.orchestrator.screen.log(format!("starting {count} processes"));
        let began = clock::now();
        let mut names = Vec::new();
        for _ in 0..count {
            names.push(self.orchestrator.launch()?);
        }
        for name in &names {
            self.orchestrator.ready(name).await?;
        }
        let met = self.orchestrator.until_met(FORMED_WITHIN).await?;
        let seen = match &met {
            Ok(()) => format!("after {}", show(since(began))),
            Err(why) => why.clone(),
        };
        self.require(met.is_ok(), format!("all {count} processes see each other as settled members"), seen)
    }

    /// Asks all nodes at once to start each monitor.
    async fn start_monitors(&mut self) -> Result<(), BoxError> {
        let services = self.orchestrator.services.clone();
        let count = services.len();
        self.orchestrator.screen.log(format!("asking every node to start all {count} monitors"));
        let mut asked = Vec::new();
        for service in &services {
            asked.push((service.id.clone(), clock::now()));
            let request = Request::Start { id: service.id.clone(), target: service.target.clone() };
            self.orchestrator.ask_all(&request).await?;
        }
        let ids = self.wanted();
        let running = self.orchestrator.until(STARTED_WITHIN, |history| runs_once(history, &ids)).await?;
        let seen = self.locations();
        self.require(running, format!("all {count} monitors run"), seen)?;

        let history = &self.orchestrator.history;
        let first_lines = asked.iter().filter_map(|(id, at)| Some((history.runs_of(id).first()?.started, at)));
        let latencies: Vec<_> = first_lines.map(|(line, at)| Duration::from_nanos(line.saturating_sub(*at))).collect();
        self.expect_prompt("each monitor starts promptly", &latencies);
        self.results.push(("start latency", spread(&latencies)));

        let checked = |history: &History| ids.iter().all(|id| history.last_check(id).is_some());
        let all_checked = self.orchestrator.until(STARTED_WITHIN, checked).await?;
        let results = services.iter().filter_map(|service| self.orchestrator.history.last_check(&service.id));
        let up = results.filter(|check| check.result.starts_with("up")).count();
        let expected = if self.script.all_up { "every service is up" } else { "every service was checked" };
        self.expect(all_checked && (up == count || !self.script.all_up), expected, format!("{up} of {count} are up"));
        self.expect_listed().await?;
        let starts = self.orchestrator.history.started_since(0).count();
        self.expect(
            starts == count,
            "each monitor started once, although every node requested it",
            format!("{starts} starts"),
        );
        self.show_table();
        Ok(())
    }

    /// Calls every monitor from every process.
    async fn ask_monitors(&mut self) -> Result<(), BoxError> {
        let mut wrong = Vec::new();
        for id in self.wanted() {
            let answers = self.orchestrator.ask_all(&Request::Ask { id: id.clone() }).await?;
            let node = self.orchestrator.history.running().find(|run| run.id == id).map(|run| run.node.as_str());
            let is_right = |answer: &Answer| match answer {
                Answer::Checked(said) => Some(said.node.as_str()) == node && said.result.is_some(),
                _ => false,
            };
            wrong.extend(answers.iter().filter(|answer| !is_right(answer)).map(|answer| format!("{id}: {answer:?}")));
        }
        self.expect(wrong.is_empty(), "every process can call every monitor", few_or(wrong, "yes"));
        Ok(())
    }

    /// Sends SIGKILL to the node that runs the most monitors.
    async fn kill_a_node(&mut self) -> Result<(), BoxError> {
        self.orchestrator.poll()?;
        let names = self.orchestrator.names();
        let busiest = names.into_iter().max_by_key(|name| self.orchestrator.history.running_on(name).len());
        let victim = busiest.ok_or("there is no node to kill")?;
        let orphans: BTreeSet<String> =
            self.orchestrator.history.running_on(&victim).into_iter().map(str::to_owned).collect();
        self.orchestrator.screen.log(format!("killing {victim}, which runs {} monitors", orphans.len()));
        let killed_at = self.orchestrator.kill(&victim).await?;

        let ids = self.wanted();
        let taken_over = |history: &History| runs_once(history, &ids) && history.lost_at(&victim).is_some();
        let back = self.orchestrator.until(FAILED_OVER_WITHIN, taken_over).await?;
        let seen = self.locations();
        self.require(back, format!("the monitors of {victim} run elsewhere"), seen)?;

        let history = &self.orchestrator.history;
        let restarted: Vec<_> = history.started_since(killed_at).cloned().collect();
        let failovers: Vec<_> = restarted.iter().map(|run| Duration::from_nanos(run.started - killed_at)).collect();
        let detection = history.lost_at(&victim).map(|at| Duration::from_nanos(at.saturating_sub(killed_at)));
        self.results.push(("detection", detection.map_or_else(|| "not seen".into(), show)));
        self.results.push(("failover", spread(&failovers)));
        let others = restarted.iter().filter(|run| !orphans.contains(&run.id)).map(|run| &run.id);
        let seen = format!(
            "{} starts for {} monitors, other monitors started: {}",
            restarted.len(),
            orphans.len(),
            few(others)
        );
        let undisturbed = restarted.len() == orphans.len() && restarted.iter().all(|run| orphans.contains(&run.id));
        self.expect(undisturbed, "each of them was started once, and no other monitor was disturbed", seen);
        self.expect_listed().await?;
        self.show_table();
        Ok(())
    }

    async fn let_a_process_join(&mut self) -> Result<(), BoxError> {
        self.orchestrator.screen.log("starting a new process");
        let began = clock::now();
        let fresh = self.orchestrator.launch()?;
        self.orchestrator.ready(&fresh).await?;
        let met = self.orchestrator.until_met(FORMED_WITHIN).await?;
        let seen = match &met {
            Ok(()) => format!("after {}", show(since(began))),
            Err(why) => why.clone(),
        };
        self.expect(met.is_ok(), format!("{fresh} and the others know each other"), seen);

        let ids = self.wanted();
        let met_at = clock::now();
        let must_move = ids.len() >= MOVE_EXPECTED_FROM;
        let moved = |history: &History| {
            runs_once(history, &ids)
                && since(history.last_change().max(met_at)) > QUIET
                && (!must_move || !history.running_on(&fresh).is_empty())
        };
        let moved = self.orchestrator.until(MOVED_WITHIN, moved).await?;
        let seen = self.locations();
        self.require(moved, format!("work moves to {fresh}"), seen)?;

        let history = &self.orchestrator.history;
        let moves: Vec<_> = history.started_since(began).cloned().collect();
        let downtimes = history.downtimes(&moves);
        let elsewhere = moves.iter().filter(|run| run.node != fresh).map(|run| format!("{} to {}", run.id, run.node));
        let seen = format!("{} moves, to other nodes: {}", moves.len(), few(elsewhere));
        self.expect(moves.iter().all(|run| run.node == fresh), "no monitor moves to another node", seen);
        self.expect_prompt("each move completes promptly", &downtimes);
        self.results.push(("hand-over", spread(&downtimes)));
        self.expect_listed().await?;
        self.show_table();
        Ok(())
    }

    /// Terminates a monitor from a node that does not run it.
    async fn terminate_a_monitor(&mut self) -> Result<(), BoxError> {
        let names = self.orchestrator.names();
        let running = self.orchestrator.history.running().next().ok_or("no monitor runs")?.clone();
        let via = names.into_iter().find(|name| *name != running.node).ok_or("there is no other node")?;
        self.orchestrator.screen.log(format!("terminating {}, which {} runs, from {via}", running.id, running.node));
        let asked = clock::now();
        self.orchestrator.ask(&via, &Request::Terminate { id: running.id.clone() }).await?;
        self.terminated.push((running.id.clone(), asked));
        let ended = |history: &History| history.running().all(|run| run.id != running.id);
        let ended = self.orchestrator.until(TERMINATED_WITHIN, ended).await?;
        let runs = self.orchestrator.history.runs_of(&running.id);
        let stopped = runs.last().and_then(|run| run.stopped).map(|at| Duration::from_nanos(at.saturating_sub(asked)));
        let seen = stopped.map_or_else(|| "still running".into(), |time| format!("after {}", show(time)));
        self.results.push(("termination", stopped.map_or_else(|| "not seen".into(), show)));
        self.require(ended, format!("{} stops on {}", running.id, running.node), seen)?;
        self.orchestrator.services.retain(|service| service.id != running.id);
        self.expect_listed().await
    }

    /// Stops all processes and checks the whole history.
    async fn finish(mut self, outcome: Result<(), BoxError>) -> bool {
        if let Err(error) = outcome {
            self.expect(false, "the scenario runs to completion", error.to_string());
        }
        self.orchestrator.screen.log("stopping every process");
        let stopped = self.orchestrator.stop().await;
        let seen = stopped.as_ref().map_or_else(|error| error.to_string(), |()| "yes".into());
        self.expect(stopped.is_ok(), "the processes exit cleanly", seen);

        let history = &self.orchestrator.history;
        let overlaps = history.overlaps();
        let twice = overlaps.iter().map(|overlap| &overlap.id).collect::<BTreeSet<_>>().len();
        let still_running = few(history.running().map(|run| format!("{} on {}", run.id, run.node)));
        let orderly = history.running().next().is_none();
        let epochs = history.epoch_violations();
        let back: Vec<_> = self.terminated.iter().filter(|(id, at)| restarted_after(history, id, *at)).collect();
        let back = few(back.into_iter().map(|(id, _)| id));
        self.expect(orderly, "every run has logged its stop", format!("missing: {still_running}"));
        self.expect(
            epochs.is_empty(),
            "every run of a monitor has a higher epoch than the previous one",
            few_or(epochs, "yes"),
        );
        self.expect(back == "none", "no terminated monitor came back", back.clone());
        self.expect(twice == 0, "no monitor ever ran twice at the same time", few_or(overlaps, "none did"));
        self.results.push(("children run twice", twice.to_string()));
        self.summarize()
    }

    fn summarize(self) -> bool {
        let screen = &mut self.orchestrator.screen;
        screen.print("\nsummary, from the monitors' own journals");
        for (name, value) in &self.results {
            screen.print(&format!("    {name:18}  {value}"));
        }
        let failed: Vec<_> = self.findings.iter().filter(|finding| !finding.held).collect();
        if failed.is_empty() {
            screen.print(&format!("all {} expectations held", self.findings.len()));
        } else {
            screen.print(&format!("{} of {} expectations FAILED:", failed.len(), self.findings.len()));
            for finding in &failed {
                screen.print(&format!("    {finding}"));
            }
        }
        failed.is_empty()
    }

    /// Records and prints an expectation.
    fn expect(&mut self, held: bool, expected: impl Into<String>, seen: impl Into<String>) {
        let finding = Finding { held, expected: expected.into(), seen: seen.into() };
        self.orchestrator.screen.log(finding.to_string());
        self.findings.push(finding);
    }

    /// Records an expectation, and aborts the scenario if it did not hold.
    fn require(&mut self, held: bool, expected: impl Into<String>, seen: impl Into<String>) -> Result<(), BoxError> {
        let expected = expected.into();
        self.expect(held, expected.clone(), seen);
        if held { Ok(()) } else { Err(format!("aborted because {expected:?} did not hold").into()) }
    }

    fn expect_prompt(&mut self, expected: &str, times: &[Duration]) {
        let held = times.iter().all(|time| *time <= PROMPT_MAX);
        self.expect(held, format!("{expected} (at most {})", show(PROMPT_MAX)), spread(times));
    }

    async fn expect_listed(&mut self) -> Result<(), BoxError> {
        let listed = self.orchestrator.until_listed(LISTED_WITHIN).await?;
        let seen = match &listed {
            Ok(()) => "yes",
            Err(difference) => difference,
        };
        self.expect(listed.is_ok(), "the listings of all nodes match the journals", seen);
        Ok(())
    }

    fn wanted(&self) -> BTreeSet<String> {
        self.orchestrator.services.iter().map(|service| service.id.clone()).collect()
    }

    /// Describes how many monitors each node runs, or which ones ran twice.
    fn locations(&self) -> String {
        let history = &self.orchestrator.history;
        let overlaps = history.overlaps();
        if !overlaps.is_empty() {
            return few(overlaps);
        }
        let counts = self.orchestrator.names().into_iter().map(|name| (history.running_on(&name).len(), name));
        counts.map(|(count, name)| format!("{count} on {name}")).collect::<Vec<_>>().join(", ")
    }

    fn show_table(&mut self) {
        let table = self.orchestrator.table();
        self.orchestrator.screen.keep(&table);
    }

    async fn pause(&mut self) -> Result<(), BoxError> {
        self.orchestrator.watch(self.script.duration / PAUSES).await
    }
}

fn since(time: u64) -> Duration {
    Duration::from_nanos(clock::now().saturating_sub(time))
}

/// Whether exactly these monitors run, each once.
fn runs_once(history: &History, ids: &BTreeSet<String>) -> bool {
    let mut running: Vec<_> = history.running().map(|run| &run.id).collect();
    running.sort();
    running.into_iter().eq(ids)
}

/// Whether a terminated monitor ran again. The cluster is idle when a termination is requested, so no start was in flight.
fn restarted_after(history: &History, id: &str, asked: u64) -> bool {
    history.started_since(asked).any(|run| run.id == id)
}

fn few_or<T: std::fmt::Display>(items: Vec<T>, otherwise: &str) -> String {
    if items.is_empty() { otherwise.into() } else { few(items) }
}
