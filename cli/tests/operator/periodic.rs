//! A periodic job in `describe`, `status`, `jobs`, `run`, `abort`, `cancel` and `dismiss`.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use haulout::singletons::Schedule;
use haulout::{BoxError, ChildContext, Config, Node, Security, Store};

use crate::cluster::{Cluster, KEY, has, until};

#[tokio::test]
async fn an_operator_sees_the_ticks_and_the_last_error_of_a_job() -> Result<(), BoxError> {
    static HAS_RUN: AtomicBool = AtomicBool::new(false);
    let cluster = Cluster::without_nodes();
    let security = Security::Keyring { keys: vec![KEY.parse()?], file: None, env: None };
    let node = Node::builder(Config { security, ..Config::default() }).start().await?;
    let store = Store::connect(&format!("sqlite:{}", cluster.folder.join("store.db").display())).await?;

    // The first tick succeeds and the second fails. The third is a day later. They count from the start of the job.
    let start = OnceLock::new();
    let next = move |after: SystemTime| {
        let ticks = [1, 2, 86_400].map(|seconds| *start.get_or_init(|| after) + Duration::from_secs(seconds));
        ticks.into_iter().find(|tick| *tick > after)
    };
    let schedule = Schedule::from_fn(next).catch_up(true).retries(0);
    let report =
        async |_, _| if HAS_RUN.swap(true, Ordering::Relaxed) { Err("no such table\x1b".into()) } else { Ok(()) };
    node.scope("jobs").store(store).periodic("report", schedule, report).join().await?.ready().await?;

    let problem = r"report has a tick that failed and was given up: no such table\u{1b}";
    until("the failure", async || has(&cluster.run("haulout status").await.text, problem)).await;
    let phrases = ["next tick", "in 23h", "last finished tick", r"last tick error no such table\u{1b} (attempt 1 of"];
    cluster.run("haulout describe report").await.expect(0, &phrases);
    let job = cluster.json("haulout describe report").await["periodic"].take();
    assert!(job["finished_tick"].as_str() < job["failed_tick"].as_str() && job["is_failing"] == true, "{job}");

    cluster.run("haulout jobs").await.expect(1, &["report a function", "failed", "in 23h", problem]);
    cluster
        .run("haulout run report --tick 2020-01-01T00:00:00Z")
        .await
        .expect(5, &["is not among the latest failed ticks"]);
    cluster.run("haulout run nothing").await.expect(3, &["no child"]);
    cluster.run("haulout abort report").await.expect(0, &["has no running attempt"]);
    HAS_RUN.store(false, Ordering::Relaxed);
    cluster.run("haulout run report --failed").await.expect(0, &["repeats its tick"]);
    until("the repeat", async || has(&cluster.run("haulout describe report").await.text, "succeeded (manual)")).await;
    let job = cluster.json("haulout jobs").await["scopes"][0]["jobs"][0].take();
    assert!(job["problem"].is_null() && job["periodic"]["finished_tick"] == job["periodic"]["failed_tick"], "{job}");

    cluster.run("haulout run report").await.expect(0, &["report runs as soon as"]);
    until("the manual run", async || has(&cluster.run("haulout describe report").await.text, "failed (manual)")).await;
    Ok(node.leave().await?)
}

/// Method: 125 ticks fail at once, and then the closure hangs, so that the repeats stay among the requests.
#[tokio::test]
async fn an_operator_repeats_cancels_and_dismisses_what_a_job_owes() -> Result<(), BoxError> {
    let cluster = Cluster::without_nodes();
    let security = Security::Keyring { keys: vec![KEY.parse()?], file: None, env: None };
    let node = Node::builder(Config { name: Some("a".into()), security, ..Config::default() }).start().await?;
    let store = Store::connect(&format!("sqlite:{}", cluster.folder.join("store.db").display())).await?;
    let start = OnceLock::new();
    let next = move |after: SystemTime| {
        let offsets = (1..=125).map(|number| Duration::from_millis(2_000 + number)).chain([Duration::from_hours(24)]);
        offsets.map(|offset| *start.get_or_init(|| after) + offset).find(|tick| *tick > after)
    };
    let fees = async |_, ctx: ChildContext| {
        if ctx.is_manual_run() { std::future::pending().await } else { Err("no such table".into()) }
    };
    let schedule = Schedule::from_fn(next).catch_up(true).retries(0);
    node.scope("jobs").store(store).periodic("fees", schedule, fees).join().await?.ready().await?;
    until("the failures", async || has(&cluster.run("haulout status").await.text, "125 attempts have failed")).await;
    cluster.run("haulout jobs").await.expect(1, &["owes 100 ticks from", "25 earlier ticks from"]);
    cluster
        .run("haulout describe fees")
        .await
        .expect(0, &["failing since", "Owed", "25 earlier ticks", "no such table"]);

    let phrases = ["repeats its ticks of", "Remaining: 80 more", "Remaining: 25 earlier ticks"];
    cluster.run("haulout run fees --failed").await.expect(0, &phrases);
    let repeated = cluster.json("haulout run fees --failed").await;
    let job = cluster.json("haulout describe fees").await["periodic"].take();
    assert_eq!((&repeated["ticks"], &repeated["tick"]), (&job["requested"], &job["owed"][0]["tick"]));
    assert_eq!(repeated["remaining"], 105);
    cluster.run("haulout jobs").await.expect(1, &["a manual run is running"]);

    cluster.run("haulout cancel fees").await.expect(0, &["has cancelled 20 manual runs"]);
    cluster.run("haulout suspend fees").await.expect(0, &[]);
    until("the stop", async || has(&cluster.run("haulout describe fees").await.text, "none until the job is resumed"))
        .await;
    cluster.run("haulout jobs").await.expect(1, &["the last error: no such table"]);
    cluster.run("haulout dismiss fees --tick 2020-01-01T00:00:00Z").await.expect(0, &["does not owe that tick"]);
    assert_eq!(cluster.json("haulout dismiss fees").await["count"], 125);
    cluster.run("haulout jobs").await.expect(0, &["suspended"]);
    cluster.run("haulout run fees --failed").await.expect(2, &["lists no tick as owed"]);
    cluster.run("haulout cancel nothing").await.expect(3, &["no child"]);
    Ok(node.leave().await?)
}

/// Goal: a script finds the id that it has given. Method: an id with a space at its end, which only the text output encodes.
#[tokio::test]
async fn json_has_the_id_of_a_job_as_it_is() -> Result<(), BoxError> {
    let cluster = Cluster::without_nodes();
    let security = Security::Keyring { keys: vec![KEY.parse()?], file: None, env: None };
    let node = Node::builder(Config { security, ..Config::default() }).start().await?;
    let store = Store::connect(&format!("sqlite:{}", cluster.folder.join("store.db").display())).await?;
    let schedule = Schedule::from_fn(|after| Some(after + Duration::from_hours(24)));
    node.scope("jobs").store(store).periodic("report ", schedule, async |_, _| Ok(())).join().await?.ready().await?;

    until("the job has a next tick", async || has(&cluster.run("haulout jobs").await.text, "in 23h")).await;
    assert_eq!(cluster.json("haulout jobs").await["scopes"][0]["jobs"][0]["id"], "report ");
    assert_eq!(cluster.json("haulout abort 'report '").await["id"], "report ");
    assert_eq!(cluster.json("haulout run 'report '").await["id"], "report ");
    Ok(node.leave().await?)
}
