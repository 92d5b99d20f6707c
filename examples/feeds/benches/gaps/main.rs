//! The longest gap in the work of a singleton under each fault, beside that of an advisory lock. The method is in
//! docs/performance.md.

#[expect(dead_code, reason = "only the tests read what a step did")]
#[path = "../../tests/harness/mod.rs"]
mod harness;
mod replica;

use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use harness::{Database, Replicas, Step};
use haulout::BoxError;
use rustix::process::Signal;

const ROUNDS: usize = 3;
/// How long the work is watched after it has resumed, because a replica that joins or returns may move it again.
const AFTERMATH: Duration = Duration::from_secs(3);
/// The heading of each column, and the arguments of its replicas.
const VARIANTS: [(&str, &[&str]); 3] =
    [("advisory lock", &["lock"]), ("lease of 10 s", &["lease", "10"]), ("lease of 3 s", &["lease", "3"])];
const FAULTS: [(&str, Fault); 7] = [
    ("none (the floor)", Fault::None),
    ("SIGTERM", Fault::Stop(Signal::TERM)),
    ("rolling deploy", Fault::Deploy),
    ("`kill -9`", Fault::Stop(Signal::KILL)),
    ("SIGSTOP for 20 s", Fault::Freeze(Duration::from_secs(20))),
    ("database down for 3 s", Fault::Outage(Duration::from_secs(3))),
    ("database down for 20 s", Fault::Outage(Duration::from_secs(20))),
];

enum Fault {
    None,
    Stop(Signal),
    Deploy,
    Freeze(Duration),
    Outage(Duration),
}

fn main() -> Result<(), BoxError> {
    let args = Vec::from_iter(std::env::args().skip(1));
    match Vec::from_iter(args.iter().map(String::as_str))[..] {
        ["lock", url] => replica::with_lock(url)?,
        ["lease", seconds, url] => replica::with_lease(url, Duration::from_secs(seconds.parse()?))?,
        [] | ["--bench"] => compare(),
        _ => return Err("this benchmark has no options".into()),
    }
    Ok(())
}

fn compare() {
    let mut columns = [[Duration::ZERO; FAULTS.len()]; VARIANTS.len()];
    for round in 1..=ROUNDS {
        eprintln!("round {round} of {ROUNDS}");
        std::thread::scope(|threads| {
            for ((_, args), column) in VARIANTS.iter().zip(&mut columns) {
                threads.spawn(|| run_round(args, column));
            }
        });
    }
    println!("| fault | {} |", VARIANTS.map(|(heading, _)| heading).join(" | "));
    println!("|---|{}", "---:|".repeat(VARIANTS.len()));
    for (row, (name, _)) in FAULTS.iter().enumerate() {
        let cells = columns.map(|column| format!("{:.2} s", column[row].as_secs_f64()));
        println!("| {name} | {} |", cells.join(" | "));
    }
}

/// Takes a new cluster through all faults, and raises the longest gap of each.
fn run_round(args: &[&str], column: &mut [Duration]) {
    let database = Database::create();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.env_clear().args(args).arg(database.url());
    let mut replicas = Replicas::start(command);
    sleep(AFTERMATH);
    for ((_, fault), longest) in FAULTS.iter().zip(column) {
        let gap = measure(fault, &mut replicas, &database);
        *longest = gap.max(*longest);
    }
}

fn measure(fault: &Fault, replicas: &mut Replicas, database: &Database) -> Duration {
    let Step { at: began, process: leader, .. } = replicas.next_step("worker");
    match *fault {
        Fault::None => {}
        Fault::Stop(signal) => {
            replicas.stop(leader, signal);
            replicas.add();
        }
        Fault::Deploy => replicas.deploy(),
        Fault::Freeze(length) => {
            replicas.signal(leader, Signal::STOP);
            sleep(length);
            replicas.signal(leader, Signal::CONT);
        }
        Fault::Outage(length) => {
            database.stop();
            sleep(length);
            database.start();
        }
    }
    replicas.next_step("worker");
    sleep(AFTERMATH);
    // A gap that is still open would not be counted.
    replicas.next_step("worker");
    replicas.steps_since(began).array_windows().map(|[last, next]| next.at - last.at).max().unwrap()
}
