//! Forms clusters of processes of two revisions, and checks the journal of their children and the results of calls.
//!
//! `mixed-cluster RELEASED TODAYS NEXT` takes the two builds of the service, and one of its next version. It runs one scenario twice, in
//! plaintext and with a keyring, and then deploys the next version. It prints a line for each step and stops at the first failure. The exit
//! code is 0 if all steps passed.
//!
//! `mixed-cluster --calls RELEASED TODAYS` takes two builds of `counters`, and upgrades and rolls back a cluster under load.
//! `mixed-cluster --store RELEASED STORED` takes a released `service` and `stored`, and adds a store to a running cluster.
//! `mixed-cluster --saves RELEASED TODAYS` takes two builds of `savers`, and upgrades and rolls back a cluster with a store under saves:
//! on SQLite, and on the PostgreSQL server that `.ci/postgres` starts.
//! `mixed-cluster --transfers RELEASED TODAYS` does the same with two builds of `bank`, under transfers between actors.
//! `mixed-cluster --payments RELEASED TODAYS` does the same with two builds of `wallets`, with tasks, rows and keys.
//! `mixed-cluster --waits RELEASED TODAYS` does the same with two builds of `queues`, with waiting tasks and dormant actors.

mod addresses;
mod calls;
mod cluster;
mod database;
mod deployment;
mod journal;
mod ledger;
mod payments;
mod payments_ledger;
mod process;
mod saves;
mod saves_ledger;
mod store;
mod story;
mod transfers;
mod waits;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;
use std::{env, fs};

use cluster::{Cluster, Protection};
use database::Database;
use process::Builds;

fn main() -> ExitCode {
    let arguments: Vec<PathBuf> = env::args_os().skip(1).map(PathBuf::from).collect();
    let dir = env::temp_dir().join(format!("mixed-cluster-{}", std::process::id()));
    let played = match &arguments[..] {
        [flag, released, todays] if flag.as_os_str() == "--calls" => play_calls(released, todays, &dir),
        [flag, released, stored] if flag.as_os_str() == "--store" => play_store(released, stored, &dir),
        [flag, released, todays] if flag.as_os_str() == "--saves" => {
            play_on_each_database("saves", (released, todays), &dir, &saves::NAMES, saves::play)
        }
        [flag, released, todays] if flag.as_os_str() == "--transfers" => {
            play_on_each_database("transfers", (released, todays), &dir, &transfers::NAMES, transfers::play)
        }
        [flag, released, todays] if flag.as_os_str() == "--payments" => {
            play_on_each_database("payments", (released, todays), &dir, &payments::NAMES, payments::play)
        }
        [flag, released, todays] if flag.as_os_str() == "--waits" => {
            play_on_each_database("waiting tasks", (released, todays), &dir, &waits::NAMES, waits::play)
        }
        [released, todays, next] => {
            play(&Builds { released: released.clone(), todays: todays.clone(), next: next.clone() }, &dir)
        }
        _ => {
            eprintln!("usage: mixed-cluster RELEASED TODAYS NEXT      two builds of `service` and one of `next`");
            eprintln!("       mixed-cluster --calls RELEASED TODAYS   two builds of `counters`");
            eprintln!("       mixed-cluster --store RELEASED STORED   a released build of `service`, and `stored`");
            eprintln!("       mixed-cluster --saves RELEASED TODAYS   two builds of `savers`, under .ci/postgres");
            eprintln!("       mixed-cluster --transfers RELEASED TODAYS   the same with two builds of `bank`");
            eprintln!("       mixed-cluster --payments RELEASED TODAYS    the same with two builds of `wallets`");
            eprintln!("       mixed-cluster --waits RELEASED TODAYS       the same with two builds of `queues`");
            return ExitCode::from(2);
        }
    };
    match played {
        Ok(()) => {
            // A leftover directory does no harm.
            let _ = fs::remove_dir_all(&dir);
            ExitCode::SUCCESS
        }
        Err(failure) => {
            println!("FAILED  {failure}\njournals and logs are in {}", dir.display());
            ExitCode::FAILURE
        }
    }
}

fn made(dir: PathBuf) -> Result<PathBuf, String> {
    fs::create_dir_all(&dir).map_err(|error| format!("can't make {}: {error}", dir.display()))?;
    Ok(dir)
}

fn play(builds: &Builds, dir: &Path) -> Result<(), String> {
    let began = Instant::now();
    for protection in [Protection::Plaintext, Protection::Keyring] {
        println!("a cluster {protection}");
        let dir = made(dir.join(format!("{protection:?}").to_lowercase()))?;
        story::play(&mut Cluster::new(builds.clone(), dir, protection, began, &story::NAMES, 3)?)?;
    }
    println!("a deployment through {} nodes", deployment::NAMES.len());
    let (dir, names) = (made(dir.join("deployment"))?, &deployment::NAMES);
    deployment::play(&mut Cluster::new(builds.clone(), dir, Protection::Keyring, began, names, names.len())?)?;
    println!("all steps passed");
    Ok(())
}

fn play_calls(released: &Path, todays: &Path, dir: &Path) -> Result<(), String> {
    println!("a rolling upgrade and a rollback under calls");
    // This scenario starts no next version.
    let builds = Builds { released: released.into(), todays: todays.into(), next: todays.into() };
    let (dir, names) = (made(dir.join("calls"))?, &calls::NAMES);
    calls::play(&mut Cluster::new(builds, dir, Protection::Keyring, Instant::now(), names, names.len())?)?;
    println!("all steps passed");
    Ok(())
}

fn play_store(released: &Path, stored: &Path, dir: &Path) -> Result<(), String> {
    println!("a rolling deployment that adds a store");
    let builds = Builds { released: released.into(), todays: stored.into(), next: stored.into() };
    let (dir, names) = (made(dir.join("store"))?, &store::NAMES);
    store::play(&mut Cluster::new(builds, dir, Protection::Keyring, Instant::now(), names, names.len())?)?;
    println!("all steps passed");
    Ok(())
}

fn play_on_each_database(
    load: &str,
    (released, todays): (&Path, &Path),
    dir: &Path,
    names: &'static [&'static str],
    play: fn(&mut Cluster, &Database) -> Result<(), String>,
) -> Result<(), String> {
    let builds = Builds { released: released.into(), todays: todays.into(), next: todays.into() };
    for database in [Database::Sqlite(dir.join("store.db")), Database::postgres()?] {
        println!("a rolling upgrade and a rollback under {load}, on {database}");
        let dir = made(dir.join(database.to_string()))?;
        let mut cluster = Cluster::new(builds.clone(), dir, Protection::Keyring, Instant::now(), names, names.len())?;
        play(&mut cluster, &database)?;
    }
    println!("all steps passed");
    Ok(())
}
