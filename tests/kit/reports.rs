//! How a test fails: its report, its repetition, its time limit and its watchdog.

use std::cell::Cell;
use std::process::Command;
use std::sync::Arc;

use haulout::testing::{Cluster, Test, seeds};
use haulout::{BoxError, ChildSpec};

use crate::bank::{Deposit, account, accounts};
use crate::{millis, secs};

/// Runs a test of this file in a new process, with these variables. Returns whether it has passed, and its output.
fn run_alone(test: &str, variables: &[(&str, &str)]) -> (bool, String) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", &format!("reports::{test}")]).env("ALONE", "1").env("RUST_BACKTRACE", "0");
    let output = command.envs(variables.iter().copied()).current_dir(std::env::temp_dir()).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn is_alone() -> bool {
    std::env::var_os("ALONE").is_some()
}

#[test]
fn a_report_is_a_page_with_the_faults_and_the_child_that_the_failure_names() {
    let report = Test::new().run_seed(5, async |cluster| {
        cluster.start(2, accounts).await?;
        let client = cluster.client("bank").await?;
        cluster.store().crash_after_next_save("a");
        for key in 1..5 {
            client.on_demand(account("a")).call(Deposit { key }).await?;
        }
        for other in 0..30 {
            client.on_demand(account(&format!("other\n{other}"))).call(Deposit { key: 1 }).await?;
        }
        Err("the books of a are wrong".into())
    });
    let page = report.to_string();
    let mut rest = page.as_str();
    for part in [
        "seed 5 failed after",
        "the books of a are wrong",
        "* node-1 starts",
        ": a started",
        "crashes after its save of a is committed",
        "the test: a call to a is sent again",
        ": a saved (3 times, until",
        "other\\n29 saved",
        "A second run of this seed repeated it exactly.",
        "more events: HAULOUT_SEED=5 cargo test",
    ] {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("{part} is missing in:\n{page}")).1;
    }
    assert!(page.lines().count() < 50 && format!("{report:#}").lines().count() > 60, "{page}");
}

#[test]
fn a_report_says_if_the_run_did_not_repeat() {
    for (fails_again, expected) in [(true, "failed too, but did not repeat"), (false, "passed, so it did not repeat")] {
        let runs = Cell::new(0);
        let report = Test::new().run_seed(0, async |cluster| {
            cluster.advance(millis(runs.replace(runs.get() + 1))).await;
            cluster.start(1, accounts).await?;
            if runs.get() == 1 || fails_again { Err("wrong".into()) } else { Ok(()) }
        });
        assert!(report.to_string().contains(expected), "{report}");
    }
}

#[test]
fn the_variable_chooses_the_seed() {
    if is_alone() {
        return seeds(3, async |_| Err("always".into()));
    }
    for (value, expected) in [("", "seed 0 failed"), (" 41\r", "seed 41 failed"), ("x", "set it to a number")] {
        let (has_passed, output) = run_alone("the_variable_chooses_the_seed", &[("HAULOUT_SEED", value)]);
        assert!(!has_passed && output.contains(expected), "{output}");
    }
}

#[test]
fn a_test_that_hangs_fails_and_releases_what_its_nodes_hold() {
    let held = Arc::new(());
    let report = Test::new().time_limit(secs(5)).run_seed(0, async |cluster| {
        let held = held.clone();
        let service = async move |host: haulout::testing::Host| {
            let held = held.clone();
            Ok(host
                .scope("bank")
                .await?
                .kind_with(move |_: &mut crate::bank::Account| drop(held.clone()))
                .join()
                .await?)
        };
        cluster.start(2, service).await?;
        std::future::pending().await
    });
    assert!(report.failure().unwrap().contains("it hangs"), "{report}");
    assert_eq!(Arc::strong_count(&held), 1);
}

#[test]
fn a_panic_in_a_task_of_the_body_fails_the_test() {
    let report = Test::new().run_seed(0, async |cluster| {
        tokio::spawn(async { panic!("unawaited") });
        cluster.advance(secs(1)).await;
        Ok(())
    });
    assert!(report.failure().unwrap().starts_with("unawaited (at tests/kit/reports.rs:"), "{report}");
}

#[test]
fn the_failures_of_children_and_their_tasks_are_listed() {
    let run = |_, _| async {
        let _ = tokio::spawn(async { panic!("in a task") }).await;
        panic!("in a child")
    };
    seeds(1, async |cluster| {
        cluster.start(1, async move |host| Ok(host.scope("jobs").await?.kind_fn("job", run).join().await?)).await?;
        let client = cluster.client("jobs").await?;
        client.start_child(ChildSpec::raw("j", "job", "")?.restart(haulout::Restart::Temporary)).await?;
        client.child("j").ended().await?;
        let failures = cluster.failures();
        assert!(failures[0].starts_with("node-1: a task panicked: in a task (at "), "{failures:?}");
        assert_eq!(failures[1..], ["node-1: j failed: in a child"]);
        Ok(())
    });
}

#[test]
fn a_fault_on_a_replaced_node_fails_the_test() {
    let report = Test::new().run_seed(0, async |cluster| {
        let old = cluster.start(1, accounts).await?;
        cluster.deploy(accounts).await?;
        old[0].crash();
        Ok(())
    });
    assert!(report.failure().unwrap().starts_with("a deploy has replaced node-1"), "{report}");
}

async fn start_spinner(cluster: Cluster, yields: bool) -> Result<(), BoxError> {
    let spin = move |_, _| async move {
        loop {
            if yields { tokio::task::yield_now().await } else { std::thread::park() }
        }
    };
    cluster.start(1, async move |host| Ok(host.scope("jobs").await?.kind_fn("spin", spin).join().await?)).await?;
    cluster.client("jobs").await?.start_child(ChildSpec::raw("top", "spin", "")?).await?;
    std::future::pending().await
}

#[test]
fn the_watchdog_names_a_child_that_spins() {
    let report = Test::new().watchdog(secs(1)).run_seed(0, |cluster| start_spinner(cluster, true));
    assert!(report.failure().unwrap().starts_with("child top on node-1 has spun"), "{report}");
}

#[test]
fn the_watchdog_aborts_if_the_child_never_yields() {
    if is_alone() {
        return Test::new().watchdog(secs(1)).run(0..1, |cluster| start_spinner(cluster, false));
    }
    let (has_passed, output) = run_alone("the_watchdog_aborts_if_the_child_never_yields", &[]);
    assert!(
        !has_passed && output.contains("child top on node-1 has spun") && output.contains("is aborted"),
        "{output}"
    );
}
