//! The options, exit codes and JSON of the program `haulout`, and the files that it reads.

use std::process::Output;

use haulout::Supervisor;
use serde_json::Value;
use tokio::process::Command;
use tokio::time::timeout;

use crate::recorded::{assert_extends, records};
use crate::service::{self, Directory, LONG, ROOT};

pub(crate) async fn run(line: &str, variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_released-haulout"));
    command.args(line.split(' ')).current_dir(ROOT).env_clear().envs(variables.iter().copied()).kill_on_drop(true);
    timeout(LONG, command.output()).await.unwrap_or_else(|_| panic!("{line} does not end")).unwrap()
}

pub(crate) async fn assert_accepted(commands: &str) {
    for line in commands.lines().filter(|line| !line.starts_with('#')) {
        let output = run(&format!("{line} --help"), &[]).await;
        assert!(output.status.success(), "{line}\n{}", String::from_utf8_lossy(&output.stderr));
    }
}

#[tokio::test]
async fn every_option_is_accepted() {
    assert_accepted(include_str!("../../files/0.1.2/commands.txt")).await;
    assert_eq!(run("status --unknown --help", &[]).await.status.code(), Some(2));
}

/// Goal: scripts keep working, and exports of format 1 keep loading. Method: the commands that 0.1.2 has answered are repeated in order.
#[tokio::test(flavor = "multi_thread")]
async fn every_command_has_its_exit_code_and_its_json() {
    let dir = Directory::new("program");
    let url = format!("sqlite:{}/store.db", dir.0.display());
    replay("0.1.2/program.jsonl", &service::start(&url).await, &url).await;
}

pub(crate) async fn replay(file: &str, supervisor: &Supervisor, url: &str) {
    let seed = supervisor.node().addr().to_string();
    for record in records(file) {
        let line = format!("{} --json", record["command"].as_str().unwrap().replace("SEED", &seed));
        let output = run(&line, &[("HAULOUT_SEEDS", &seed), ("HAULOUT_STORE", url)]).await;
        // Errors go to standard error.
        let printed = if output.stdout.is_empty() { &output.stderr } else { &output.stdout };
        let answer: Value =
            serde_json::Deserializer::from_slice(printed).into_iter::<Value>().map(Result::unwrap).collect();
        assert_extends(file, &record, ("exit_code", output.status.code().into()), &answer);
    }
}
