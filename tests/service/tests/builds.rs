//! Builds with and without the features of serde_json take turns on one store. `../run` makes them.

use std::path::PathBuf;
use std::process::Command;

const WITH: &str = "with";
const WITHOUT: &str = "without";

const EVENT: &str = r#"{"cents":1250,"a":0.5,"more":{"list":[-7,1e-7]}}"#;
const SORTED: &str = r#"{"a":0.5,"cents":1250,"more":{"list":[-7,1e-7]}}"#;

struct Database(PathBuf);

impl Database {
    fn new(name: &str) -> Self {
        let directory = std::env::temp_dir().join(format!("haulout-service-{}-{name}", std::process::id()));
        std::fs::create_dir(&directory).unwrap();
        Database(directory)
    }

    fn run<const N: usize>(&self, build: &str, commands: [&str; N]) -> [String; N] {
        let builds = PathBuf::from(std::env::var("HAULOUT_TEST_BUILDS").expect("use tests/service/run"));
        let url = format!("sqlite:{}/store.db", self.0.display());
        let output = Command::new(builds.join(build)).arg(url).args(commands).output().unwrap();
        assert!(output.status.success(), "{build}: {output:?}");
        let lines = Vec::from_iter(String::from_utf8(output.stdout).unwrap().lines().map(String::from));
        lines.try_into().unwrap()
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).unwrap();
    }
}

/// The second build finds the state, the key and the children of the first, and refuses other numbers under their names.
fn assert_takes_over(first: &str, second: &str) {
    println!("{second} after {first}");
    let database = Database::new(&format!("{first}-{second}"));
    let [add, start, apply] = ["add key", "start child", "apply set/member"].map(|words| format!("{words} {EVENT}"));
    let before = database.run(first, [&add, &start, &apply]);
    assert_eq!(before, [&format!("[{SORTED}]"), SORTED, "1 started, 0 updated, 0 terminated, 0 unchanged"]);

    let [other_add, other_start] = [&add, &start].map(|command| command.replace("1250", "1251"));
    let [reply, child, applied, other_reply, other_child, state] =
        database.run(second, [&add, &start, &apply, &other_add, &other_start, "add new 1"]);
    assert_eq!([reply, child], before[..2]);
    assert_eq!(applied, "0 started, 0 updated, 0 terminated, 1 unchanged");
    assert!(other_reply.starts_with("error") && other_reply.contains("key"), "{other_reply}");
    assert!(other_child.starts_with("error"), "{other_child}");
    assert_eq!(state, format!("[{SORTED},1]"));
}

#[test]
fn the_features_can_be_turned_on_and_off() {
    assert_takes_over(WITHOUT, WITH);
    assert_takes_over(WITH, WITHOUT);
}

#[test]
fn zeros_at_the_end_are_kept_where_they_fit_and_never_make_a_conflict() {
    let database = Database::new("zeros");
    database.run(WITH, ["add first 19.90"]);
    assert_eq!(database.run(WITH, ["add second 1"]), ["[19.90,1]"]);
    assert_eq!(database.run(WITHOUT, ["add first 19.90", "add third 2"]), ["[19.9]", "[19.9,1,2]"]);
}

#[test]
fn a_build_that_cannot_hold_a_number_fails_and_keeps_the_state() {
    let database = Database::new("long");
    database.run(WITH, ["add first 100000000000000000001"]);
    let [refusal] = database.run(WITHOUT, ["add second 1"]);
    assert!(refusal.contains("arbitrary_precision"), "{refusal}");
    assert_eq!(database.run(WITH, ["add third 2"]), ["[100000000000000000001,2]"]);
}

#[test]
fn raw_values_and_rows_with_tagged_floats_pass_between_builds() {
    let database = Database::new("raw");
    assert_eq!(database.run(WITHOUT, ["raw a [1.50, 2]", "price b 0.5"]), ["[[1.50, 2]]", "null"]);
    let lines = database.run(WITH, ["raw a [1.50, 2]", "raw c 3", "price d 1.5"]);
    assert_eq!(lines, ["[[1.50, 2]]", "[[1.50, 2],3]", r#"{"type":"Net","euros":0.5}"#]);
}
