//! The exit codes and the JSON of the program `haulout`. Each test repeats, in order, the commands that the release has answered.

use haulout::Supervisor;
use released_stored::databases::Sqlite;
use released_stored::programs::haulout;
use released_stored::v0_1_3::bank::await_overdue;
use released_stored::v0_1_8::rows::Table;
use released_stored::waiting::until;
use released_stored::{v0_1_8, v0_1_9, v0_2_0};
use serde_json::Value;

use crate::answers::{assert_extends, records};
use crate::{jobs, services};

async fn replay(supervisor: &Supervisor, sqlite: &Sqlite, scope: &str) {
    let file = format!("program/{scope}.jsonl");
    let seed = supervisor.node().addr().to_string();
    for record in records(&file) {
        let line = format!("{} --json", record["command"].as_str().unwrap().replace("SEED", &seed));
        let output = haulout(&line, &[("HAULOUT_SEEDS", &seed), ("HAULOUT_STORE", &sqlite.url)]).await;
        // Errors go to standard error.
        let printed = if output.stdout.is_empty() { &output.stderr } else { &output.stdout };
        let answer: Value =
            serde_json::Deserializer::from_slice(printed).into_iter::<Value>().map(Result::unwrap).collect();
        assert_extends(&file, &record, "exit_code", output.status.code().into(), &answer);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_about_children_have_their_answers() {
    let sqlite = Sqlite::unused();
    replay(&jobs::start(&sqlite.url).await, &sqlite, "jobs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_about_messages_have_their_answers() {
    let sqlite = Sqlite::unused();
    let (supervisor, _) = services::bank(&sqlite.url).await;
    await_overdue(&supervisor).await;
    replay(&supervisor, &sqlite, "bank").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_about_tasks_have_their_answers() {
    let sqlite = Sqlite::unused();
    let (supervisor, _) = services::wallets(&sqlite.url).await;
    replay(&supervisor, &sqlite, "wallets").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_about_dormant_actors_and_keys_have_their_answers() {
    let sqlite = Sqlite::unused();
    let (supervisor, _) = services::mail(&sqlite.url).await;
    replay(&supervisor, &sqlite, "mail").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_about_paused_tasks_have_their_answers() {
    let sqlite = Sqlite::unused();
    let (supervisor, _) = services::press(&sqlite.url).await;
    replay(&supervisor, &sqlite, "press").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_that_suspend_and_move_have_their_answers() {
    let sqlite = Sqlite::unused();
    let supervisor = services::post(&sqlite.url).await;
    until("a load is listed", async || !supervisor.busiest_children(1).await.unwrap().by_load.is_empty()).await;
    replay(&supervisor, &sqlite, "post").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_about_singletons_and_rows_have_their_answers() {
    let sqlite = Sqlite::unused();
    replay(&services::app(&sqlite.url).await, &sqlite, "app").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_about_periodic_jobs_have_their_answers() {
    let sqlite = v0_1_9::RELEASE.restore_sqlite();
    replay(&services::office(&sqlite.url).await, &sqlite, "office").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_about_the_attempts_of_jobs_have_their_answers() {
    let sqlite = v0_2_0::RELEASE.restore_sqlite();
    replay(&services::agency(&sqlite.url).await, &sqlite, "agency").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_seeds_the_program_finds_the_nodes_through_the_store() {
    let sqlite = Sqlite::unused();
    let store = haulout::Store::connect(&sqlite.url).await.unwrap();
    let without_nodes = haulout("describe cleaner", &[("HAULOUT_STORE", &sqlite.url)]).await;
    assert_eq!(without_nodes.status.code(), Some(4), "{without_nodes:?}");

    let _supervisor = v0_1_8::node::start(&store, &Table::default()).await;
    v0_1_8::singleton::fill(&store).await;
    let with_a_node = haulout("describe cleaner", &[("HAULOUT_STORE", &sqlite.url)]).await;
    assert_eq!(with_a_node.status.code(), Some(0), "{with_a_node:?}");
}
