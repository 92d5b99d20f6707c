//! The faults, one after the other. Each hits the node that runs the billing job. Times are printed and never asserted.

use std::time::Duration;

use rustix::process::Signal;

use crate::bank::{Bank, NODES};
use crate::billing::{self, now};
use crate::database::Database;
use crate::folder::Folder;
use crate::network::Cut;
use crate::service::LEASE;
use crate::waiting::until;

fn others(bank: &Bank, name: &str) -> Vec<String> {
    bank.names().into_iter().filter(|other| other != name).collect()
}

/// Waits until the other nodes run all accounts and the job, and prints how long that took.
async fn fails_over(bank: &Bank, victim: &str, since: Duration, fault: &str) {
    bank.form_a_cluster(&others(bank, victim)).await;
    let accounts = now() - since;
    let job = bank.billed(since, |entry| entry.node != victim).await.at - since;
    bank.say(&format!("{fault} of {victim}: accounts fail over in {accounts:.2?}, the job in {job:.2?}"));
}

async fn crash(bank: &mut Bank) {
    let victim = bank.job_node().await;
    let since = now();
    bank.kill(std::slice::from_ref(&victim)).await;
    fails_over(bank, &victim, since, "kill -9").await;
    bank.add().await;
    bank.recovers("the crash").await;
}

/// The pause lasts until the job runs elsewhere, which is longer than the lease.
async fn pause(bank: &Bank) {
    let victim = bank.job_node().await;
    let since = now();
    bank.processes[&victim].signal(Signal::STOP);
    fails_over(bank, &victim, since, "SIGSTOP").await;
    bank.serves().await;
    bank.processes[&victim].signal(Signal::CONT);
    bank.recovers("the pause").await;
}

/// Both sides reach the store and have callers. Both want to run the job, and their runs of each account keep superseding each other. So
/// at any moment some accounts are waiting to restart.
async fn partition(bank: &Bank) {
    let victim = bank.job_node().await;
    let mut superseded = Vec::new();
    for process in bank.processes.values() {
        superseded.push(process.report().await.expect("it answers").superseded);
    }
    let since = now();
    bank.network.cut(Cut::FromNodes(bank.processes[&victim].host));
    until("both sides compete for the accounts", async || {
        for ((name, process), before) in bank.processes.iter().zip(&superseded) {
            let side = if *name == victim { vec![victim.clone()] } else { others(bank, &victim) };
            let report = process.report().await?;
            if report.members != side || report.superseded < before + 10 {
                return Err(format!("{name}: {report:?}"));
            }
        }
        Ok(())
    })
    .await;
    bank.say(&format!("partition of {victim}: both sides compete for the accounts after {:.2?}", now() - since));
    let split = now();
    bank.billed(split + LEASE, |_| true).await;
    bank.serves().await;
    bank.network.cut(Cut::Nothing);
    bank.recovers("the partition").await;
}

/// The node stays a member, so only the job moves.
async fn cut_from_database(bank: &Bank) {
    let victim = bank.job_node().await;
    let since = now();
    bank.network.cut(Cut::FromDatabase(bank.processes[&victim].host));
    let job = bank.billed(since, |entry| entry.node != victim).await.at - since;
    bank.say(&format!("{victim} is cut off from the database: the job fails over in {job:.2?}"));
    bank.network.cut(Cut::Nothing);
    bank.recovers("the cut").await;
}

/// The outage lasts until every lease has ended and a command has failed.
async fn restart_database(bank: &Bank, database: &mut Database) {
    let refused = bank.commands.not_applied();
    database.crash_primary().await;
    let crashed = now();
    until("the outage has had its effects", async || {
        for process in bank.processes.values() {
            process.report().await?.store_problem.ok_or("a node reports no problem")?;
        }
        (bank.commands.not_applied() > refused).then_some(()).ok_or("no command has failed")?;
        (now() > crashed + LEASE).then_some(()).ok_or("a lease may last".into())
    })
    .await;
    database.start_primary().await;
    let since = now();
    let job = bank.billed(since, |_| true).await.at - since;
    bank.say(&format!("the database was down for {:.2?}: the job resumes {job:.2?} later", since - crashed));
    bank.recovers("the restart of the database").await;
}

async fn promote_standby(bank: &Bank, database: &mut Database) {
    database.await_standby().await;
    database.crash_primary().await;
    database.promote_standby().await;
    let since = now();
    let job = bank.billed(since, |_| true).await.at - since;
    bank.say(&format!("the standby is promoted: the job resumes {job:.2?} later"));
    bank.recovers("the promotion").await;
}

/// No step waits for the moves of the one before.
async fn deploy(bank: &mut Bank) {
    let since = now();
    for old in bank.names() {
        bank.add().await;
        bank.leave(&old).await;
    }
    bank.recovers("the rolling deploy").await;
    let journal = bank.journal();
    let moves = journal.array_windows().filter(|[last, next]| last.at > since && last.token != next.token);
    bank.say(&format!("the job's moves took {:.2?}", Vec::from_iter(moves.map(|pair| pair[1].at - pair[0].at))));
}

/// The new nodes have other names and addresses, so all that they know comes from the store.
async fn full_stop(bank: &mut Bank) {
    bank.kill(&bank.names()).await;
    bank.finish_load().await;
    let since = now();
    let names = bank.launch(NODES).await;
    bank.form_a_cluster(&names).await;
    let accounts = now() - since;
    let job = bank.billed(since, |_| true).await.at - since;
    bank.say(&format!("cold start: accounts run after {accounts:.2?}, the job after {job:.2?}"));
}

/// Goal: with PostgreSQL, no fault loses or repeats an acknowledged deposit or command, and no period is billed twice. Method: 1,000
/// accounts and the billing job go through each fault under load, and are audited after a full stop.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow, and needs .ci/postgres"]
async fn the_books_are_right_after_every_fault_on_postgres() {
    let folder = Folder::new("bank-postgres");
    let mut database = Database::start(&folder).await;
    database.client().await.batch_execute(billing::TABLE).await.expect("the table is created");
    let mut bank = Bank::open(folder, database.servers(), 1_000).await;
    crash(&mut bank).await;
    pause(&bank).await;
    partition(&bank).await;
    cut_from_database(&bank).await;
    restart_database(&bank, &mut database).await;
    promote_standby(&bank, &mut database).await;
    deploy(&mut bank).await;
    full_stop(&mut bank).await;
    let journal = bank.audit().await;
    billing::check_table(&database.client().await, &journal).await;
}

/// Goal: the same holds for processes that share an SQLite file. Method: fewer accounts and faults. A pause is left out, because a process
/// that is stopped inside a write blocks the others.
#[cfg(feature = "sqlite")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn the_books_are_right_after_a_crash_a_partition_and_a_full_stop_on_sqlite() {
    let mut bank = Bank::open(Folder::new("bank-sqlite"), Vec::new(), 100).await;
    crash(&mut bank).await;
    partition(&bank).await;
    full_stop(&mut bank).await;
    bank.audit().await;
}
