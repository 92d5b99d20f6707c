//! The errors and the locks of SQLite.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::*;
use crate::proto::store::{Answer, Operation, Saved, Scale, transactions};
use crate::runtime::store::tests::logs::output_of_connecting;
use crate::runtime::store::tests::support::*;
use crate::runtime::store::{Request, ScopeName, Store, variable};

fn path(place: &Place) -> String {
    place.url().replace("sqlite:", "")
}

#[tokio::test]
async fn each_bad_path_has_its_error() {
    let place = Place::sqlite();
    let error = async |url: String| Store::connect(url).await.unwrap_err();
    assert_matches!(error(place.url().replace("store.db", "missing/store.db")).await, StoreError::NoDatabase(_));
    assert_matches!(error(place.url().replace("store.db", "")).await, StoreError::Config(_));
    assert_matches!(error(place.url() + "?mode=ro").await, StoreError::Config(_));
    assert_matches!(error("sqlite:".into()).await, StoreError::Config(_));
    std::fs::write(path(&place), [b'x'; 4096]).unwrap();
    assert_matches!(error(place.url()).await, StoreError::Corrupt(_));
}

#[tokio::test]
async fn the_usual_forms_of_a_url_name_the_same_file() {
    let place = Place::sqlite();
    let other = Store::connect(format!("sqlite://{}?mode=rwc", path(&place))).await.unwrap();
    assert_eq!(other.setup().id, place.connect().await.store.setup().id);
}

#[cfg(unix)]
#[tokio::test]
async fn a_deleted_file_is_not_written_to() {
    let place = Place::sqlite();
    let scope = place.connect().await;
    std::fs::remove_file(path(&place)).unwrap();
    assert_eq!(scope.run(write(Vec::new())).await.unwrap_err(), StoreError::Replaced);
}

#[tokio::test]
async fn a_full_or_read_only_database_says_so_and_keeps_its_state() {
    let place = Place::sqlite();
    let scope = place.connect().await;
    let (token, _) = scope.load("a", 1).await;
    assert_eq!(scope.save("a", token, 1, b"kept").await, Saved::Done);
    let mut database = Database::open(&Location::parse(&path(&place)).unwrap()).unwrap();
    let large = save("a", token, 2, &[0; 100_000]);
    database.connection().pragma_update(None, "max_page_count", 1).unwrap();
    assert_matches!(database.execute(&scope.name, &large), Err(StoreError::DiskFull(_)));
    database.connection().pragma_update(None, "query_only", true).unwrap();
    assert_matches!(database.execute(&scope.name, &large), Err(StoreError::ReadOnly(_)));
    assert_matches!(database.execute(&scope.name, &Operation::Probe), Err(StoreError::ReadOnly(_)));
    assert_eq!(scope.load("a", 2).await.1.unwrap(), &b"kept"[..]);
}

/// Goal: while another connection has the write lock, reads go ahead, a write times out, and afterwards a session's request is first.
#[tokio::test]
async fn requests_wait_for_the_write_lock_in_order_of_urgency() {
    let place = Place::sqlite();
    let scope = place.connect().await;
    let other = rusqlite::Connection::open(path(&place)).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    let load = scope.load("a", 1);
    let open = scope.open();
    let meanwhile = async {
        scope.snapshot().await;
        scope.kind("a").await;
        scope.run(Operation::Identify).await.unwrap();
        for operation in [write(Vec::new()), Operation::Probe] {
            let result = scope.store.run(&scope.name, operation, Duration::from_millis(20)).await;
            assert_eq!(result.unwrap_err(), StoreError::Timeout);
        }
        other.execute_batch("COMMIT").unwrap();
    };
    let ((token, _), session, ()) = tokio::join!(biased; load, open, meanwhile);
    assert!(session < token);
}

#[tokio::test]
async fn only_commits_of_other_connections_are_seen_and_a_probe_is_one() {
    let place = Place::sqlite();
    let other = place.connect().await;
    let mut database = Database::open(&Location::parse(&path(&place)).unwrap()).unwrap();
    assert!(!database.has_new_commits());
    database.execute(&other.name, &write(Vec::new())).unwrap();
    other.snapshot().await;
    assert!(!database.has_new_commits());
    other.run(Operation::Probe).await.unwrap();
    assert_eq!((database.has_new_commits(), database.has_new_commits()), (true, false));
}

/// Method: 300 saves are queued together. Each answer takes 2 ms, so the last request waits three times as long as its timeout.
#[tokio::test]
async fn a_long_queue_times_no_request_out() {
    let place = Place::sqlite();
    let (sender, mut answers) = tokio::sync::mpsc::unbounded_channel();
    let scope = place.connect().await;
    let reports = Arc::new(AtomicU64::new(0));
    let (token, _) = scope.load("a", 1).await;
    for number in 0..300 {
        let sender = sender.clone();
        let reports = reports.clone();
        scope.store.submit(Request {
            scope: scope.name.clone(),
            operation: save("a", token, number, b""),
            timeout: if number == 299 { Duration::from_millis(200) } else { PATIENCE },
            scale: Scale::WHOLE,
            progress: Box::new(move || _ = reports.fetch_add(1, Ordering::Relaxed)),
            done: Box::new(move |result| {
                sleep(Duration::from_millis(2));
                let _ = sender.send(result);
            }),
        });
    }
    for _ in 0..300 {
        answers.recv().await.unwrap().unwrap();
    }
    assert!(reports.load(Ordering::Relaxed) > 0);
}

#[test]
fn an_escape_in_a_path_keeps_its_meaning_and_is_logged() {
    let place = Place::sqlite();
    assert!(!output_of_connecting(&place.url(), &[]).contains("not percent-decoded"));
    let output = output_of_connecting(&place.url().replace("store.db", "my%20shop.db"), &[]);
    assert_eq!(output.matches("not percent-decoded").count(), 1, "{output}");
    assert!(std::fs::exists(path(&place).replace("store.db", "my%20shop.db")).unwrap());
}

/// Method: a process in a mount namespace of its own stands for a container. The test is skipped where those are forbidden.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_file_that_is_mounted_alone_is_refused() {
    let host = Place::sqlite();
    let container = Place::sqlite();
    let mounting = |from: &str, to: &str| format!("mount --bind '{from}' '{to}' && exec \"$0\" \"$@\"");
    let from = path(&host);
    let to = path(&container);
    for file in [&from, &to] {
        std::fs::write(file, "").unwrap();
    }
    let file = mounting(&from, &to);
    let directory = mounting(&from.replace("store.db", ""), &to.replace("store.db", ""));
    let allowed = std::process::Command::new("unshare").args(["-rm", "sh", "-c", &file, "true"]).output();
    if !allowed.is_ok_and(|output| output.status.success()) {
        return;
    }
    let output = |script: &str| output_of_connecting(&container.url(), &["unshare", "-rm", "sh", "-c", script]);

    let scope = host.connect().await;
    let refused = output(&file);
    assert!(refused.contains("refused") && refused.contains("in use outside this container"), "{refused}");
    let shared = output(&directory);
    assert!(shared.contains("saved") && !shared.contains("is mounted"), "{shared}");
    assert_eq!(scope.kind("logged").await, Some(kind("cart")));

    let unused = Place::sqlite();
    std::fs::write(path(&unused), "").unwrap();
    let alone = output(&mounting(&path(&unused), &to));
    assert!(alone.contains("refused") && alone.contains("would be lost with this container"), "{alone}");
}

/// Method: one store has 300 saves queued. Ten renewals of another must get through before they are done.
#[tokio::test]
async fn a_stream_of_saves_lets_other_processes_renew() {
    let place = Place::sqlite();
    let saver = place.connect().await;
    let renewer = place.connect().await;
    let saved = Arc::new(AtomicU64::new(0));
    let (token, _) = saver.load("a", 1).await;
    let session = renewer.open().await;
    let states = [save("a", token, 1, &[0; 2_000_000]), save("a", token, 1, &[1; 1_999_999])];
    for operation in states.into_iter().cycle().take(300) {
        let saved = saved.clone();
        saver.queue(operation, Box::new(move |_| _ = saved.fetch_add(1, Ordering::Relaxed)));
    }
    for number in 1..=10 {
        renewer.renew(renewal(session, number)).await;
    }
    assert!(saved.load(Ordering::Relaxed) < 300);
}

/// Method: the test starts itself eight times. Each process opens the same new file, and a session in it.
#[tokio::test]
async fn simultaneous_first_opens_by_processes_succeed() {
    if let Some(url) = variable("HAULOUT_TEST_OPEN") {
        Scope::connect(url).await.open().await;
        return;
    }
    let place = Place::sqlite();
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    command.arg("simultaneous_first_opens_by_processes_succeed").env("HAULOUT_TEST_OPEN", place.url());
    let processes: Vec<_> = (0..8).map(|_| command.stdout(std::process::Stdio::piped()).spawn().unwrap()).collect();
    for output in processes.into_iter().map(|process| process.wait_with_output().unwrap()) {
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    }
    let opened = place.connect().await.run(Operation::Open { session: session(1), floor: 0 }).await;
    assert_matches!(opened, Ok(Answer::Opened { sessions, .. }) if sessions.len() == 9);
}

/// Returns a function that carries out each operation at a given time, in a new database.
pub(crate) fn with_clock() -> impl FnMut(&ScopeName, u64, &Operation) -> Answer {
    let database = database::Database::open(&database::Location::Memory).unwrap();
    move |scope, now, operation| {
        let mut tables = tables::ScopeTables::find(database.connection(), scope, true).unwrap();
        tables.now = now;
        transactions::execute(&mut tables, Default::default(), operation).unwrap()
    }
}
