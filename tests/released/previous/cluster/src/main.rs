//! Forms clusters of processes of two revisions, and checks the journal of their children and the results of calls.
//!
//! `mixed-cluster RELEASED TODAYS [SCENARIO...]` takes two directories, each with the programs of one revision. Without a scenario, it runs
//! all that are meant for the previous release. It prints a line for each step and stops at the first failure. The exit code is 0 if all
//! steps passed. The scenarios with a store run on SQLite, and on the PostgreSQL server that `.ci/postgres` starts.

mod addresses;
mod bank;
mod calls;
mod cluster;
mod database;
mod deployment;
mod journal;
mod ledger;
mod process;
mod refusal;
mod saves;
mod saves_ledger;
mod story;
mod waits;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fs};

use cluster::{Cluster, Protection};
use database::Database;
use process::Builds;

/// The scenarios for the previous release. `refusal` needs the release before that one.
const SCENARIOS: [&str; 6] = ["story", "deployment", "calls", "saves", "bank", "waits"];

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (released, todays, scenarios) = match &arguments[..] {
        [released, todays] => (released, todays, &SCENARIOS[..]),
        [released, todays, scenarios @ ..] => (released, todays, scenarios),
        _ => {
            eprintln!("usage: mixed-cluster RELEASED TODAYS [SCENARIO...]");
            return ExitCode::from(2);
        }
    };

    let dir = env::temp_dir().join(format!("mixed-cluster-{}", std::process::id()));
    for scenario in scenarios {
        let run = Run { scenario, released: Path::new(released), todays: Path::new(todays), dir: &dir };
        if let Err(failure) = run.play() {
            println!("FAILED  {failure}\njournals and logs are in {}", dir.display());
            return ExitCode::FAILURE;
        }
    }
    println!("all steps passed");
    // A leftover directory does no harm.
    let _ = fs::remove_dir_all(&dir);
    ExitCode::SUCCESS
}

/// One scenario, with the directories of the programs and of the logs.
struct Run<'a> {
    scenario: &'a str,
    released: &'a Path,
    todays: &'a Path,
    dir: &'a Path,
}

impl Run<'_> {
    fn play(&self) -> Result<(), String> {
        match self.scenario {
            "story" => {
                for protection in [Protection::Plaintext, Protection::Keyring] {
                    let dir = self.begin(&protection.to_string())?;
                    story::play(&mut Cluster::new(self.builds("service"), dir, protection, &story::NAMES, 3)?)?;
                }
                Ok(())
            }
            "deployment" => self.without_store("service", &deployment::NAMES, deployment::play),
            "calls" => self.without_store("counters", &calls::NAMES, calls::play),
            "refusal" => self.without_store("counters", &refusal::NAMES, refusal::play),
            "saves" => self.on_each_database("savers", &saves::NAMES, saves::play),
            "bank" => self.on_each_database("bank", &bank::NAMES, bank::play),
            "waits" => self.on_each_database("queues", &waits::NAMES, waits::play),
            other => Err(format!("there is no scenario {other:?}: use refusal, or one of {}", SCENARIOS.join(", "))),
        }
    }

    fn without_store(
        &self,
        service: &str,
        names: &'static [&'static str],
        play: fn(&mut Cluster) -> Result<(), String>,
    ) -> Result<(), String> {
        let dir = self.begin(&Protection::Keyring.to_string())?;
        play(&mut Cluster::new(self.builds(service), dir, Protection::Keyring, names, names.len())?)
    }

    fn on_each_database(
        &self,
        service: &str,
        names: &'static [&'static str],
        play: fn(&mut Cluster, &Database) -> Result<(), String>,
    ) -> Result<(), String> {
        let file = self.dir.join(format!("{}.db", self.scenario));
        for database in [Database::Sqlite(file), Database::postgres(self.scenario)?] {
            let dir = self.begin(&format!("on {database}"))?;
            let mut cluster = Cluster::new(self.builds(service), dir, Protection::Keyring, names, names.len())?;
            play(&mut cluster, &database)?;
        }
        Ok(())
    }

    /// Prints the heading of one variant of the scenario, and creates the directory for its logs.
    fn begin(&self, variant: &str) -> Result<PathBuf, String> {
        let heading = format!("{} {variant}", self.scenario);
        println!("{heading}");
        let dir = self.dir.join(heading.replace(' ', "-"));
        fs::create_dir_all(&dir).map_err(|error| format!("can't make {}: {error}", dir.display()))?;
        Ok(dir)
    }

    fn builds(&self, service: &str) -> Builds {
        Builds {
            released: self.released.join(service),
            todays: self.todays.join(service),
            next: self.todays.join("next"),
        }
    }
}
