//! The subcommands that run a driver, pass its histories to the checker, and print the results.

use std::collections::BTreeSet;
use std::path::Path;

use clap::ValueEnum;
use haulout::BoxError;

use crate::checker::{self, Finding, Table};
use crate::kit::{self, Fault, Plan};
use crate::processes::{self, Directory};
use crate::workload::Bug;
use crate::{KitOptions, ProcessesOptions, option_name};

/// The command that runs this program, from the root of the repository.
const PROGRAM: &str = "cargo run --manifest-path tests/histories/Cargo.toml --";

/// How many seeds may be needed to find a planted bug. It usually takes one to three.
const PLANTED_SEEDS_MAX: u64 = 20;

/// The faults that bring the planted bugs to light. They wipe memory, and leave calls in doubt.
const PLANTED_FAULTS: [Fault; 2] = [Fault::Crash, Fault::Pause];

/// Runs all seeds, even if one fails.
pub(crate) fn kit(options: &KitOptions) -> Result<(), BoxError> {
    println!("running {} seeds from {} in the test kit", options.seeds, options.from);
    let mut table = Table::default();
    let mut failed = Vec::new();
    for seed in (options.from..).take(options.seeds.get()) {
        let plan = Plan { seed, faults: options.faults.clone(), bug: options.bug };
        let run = kit::run(&plan)?;
        if options.events {
            println!("{:#}", run.report);
        }
        let findings = check_run(&run, &mut table);
        if !findings.is_empty() {
            print_failure(&plan, &findings);
            failed.push(seed);
        }
    }
    println!("{table}");
    if failed.is_empty() {
        return Ok(());
    }
    Err(format!("{} of {} seeds: {failed:?}", failed.len(), options.seeds).into())
}

/// Checks that each planted bug is found, and that the seeds which find them pass without a bug.
pub(crate) fn planted() -> Result<(), BoxError> {
    let mut seeds = BTreeSet::new();
    for bug in Bug::value_variants() {
        let seed = find(*bug)?;
        seeds.insert(seed);
    }
    for seed in seeds {
        let plan = Plan { seed, faults: PLANTED_FAULTS.to_vec(), bug: None };
        let findings = check_run(&kit::run(&plan)?, &mut Table::default());
        if !findings.is_empty() {
            print_failure(&plan, &findings);
            return Err(format!("seed {seed} fails even without a planted bug").into());
        }
        println!("seed {seed} passes without a planted bug");
    }
    Ok(())
}

/// Returns the first seed that is not linearizable with this bug. Other findings don't count.
fn find(bug: Bug) -> Result<u64, BoxError> {
    let name = option_name(&bug);
    for seed in 0..PLANTED_SEEDS_MAX {
        let plan = Plan { seed, faults: PLANTED_FAULTS.to_vec(), bug: Some(bug) };
        let findings = check_run(&kit::run(&plan)?, &mut Table::default());
        if let Some(found) = findings.iter().find(|finding| matches!(finding, Finding::NotLinearizable(_))) {
            println!("seed {seed} finds the planted bug {name}, as it should: {}", found.text());
            return Ok(seed);
        }
    }
    Err(format!("the planted bug {name} was not found in {PLANTED_SEEDS_MAX} seeds").into())
}

fn check_run(run: &kit::Run, table: &mut Table) -> Vec<Finding> {
    let mut findings = checker::check(&run.history, table);
    if let Some(failure) = run.report.failure() {
        findings.insert(0, Finding::Incomplete(format!("the run has not ended well: {failure}")));
    }
    findings
}

/// Runs one seed on real processes, and checks its history. The directory is removed if it passes.
pub(crate) fn processes(options: &ProcessesOptions) -> Result<(), BoxError> {
    let ProcessesOptions { seed, seconds, .. } = *options;
    match processes::probe_namespaces() {
        Ok(()) => {}
        Err(why) if options.if_possible => {
            println!("skipped: {why}");
            return Ok(());
        }
        Err(why) => return Err(why.into()),
    }

    let parent = options.out.clone().unwrap_or_else(std::env::temp_dir);
    std::fs::create_dir_all(&parent)?;
    let path = parent.join(format!("histories-{seed}-{}", std::process::id()));
    println!("running seed {seed} on real processes, in {}", path.display());
    let mut command = processes::enter_namespaces()?;
    command.args(["inside", &seed.to_string(), &seconds.to_string()]).arg(&path);
    let status = command.status()?;

    // Even a run that has not ended well may have a counterexample.
    let checked = check(&path);
    if status.success() && checked.is_ok() {
        return Ok(std::fs::remove_dir_all(path)?);
    }
    println!("To check this history again: {PROGRAM} check {}", path.display());
    println!("To inject the same faults again: .ci/postgres {PROGRAM} processes --seed {seed} --seconds {seconds}");
    checked?;
    Err(format!("the run has not ended well: {status}").into())
}

/// Checks the history that real processes have left in a directory.
pub(crate) fn check(path: &Path) -> Result<(), BoxError> {
    let history = Directory::open(path).history()?;
    for note in &history.notes {
        println!("{:>12}  * {}", note.at.to_string(), note.text);
    }
    let mut table = Table::default();
    let findings = checker::check(&history, &mut table);
    print_findings("real processes", &findings);
    println!("{table}");
    if findings.is_empty() { Ok(()) } else { Err(format!("the history in {}", path.display()).into()) }
}

fn print_failure(plan: &Plan, findings: &[Finding]) {
    print_findings(&format!("seed {}", plan.seed), findings);
    println!("To run it again: {PROGRAM} {}\n", plan.arguments());
}

fn print_findings(run: &str, findings: &[Finding]) {
    for finding in findings {
        println!("{run}: {}", finding.text().trim_end());
    }
}
