//! Only an import creates tables. The other commands work with the schema that they find.

use crate::cluster::Cluster;

const DUMPS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/store");

/// The commands that use a store, with their exit code and a part of their output for the dumps. None changes their data.
const COMMANDS: [(&str, i32, &str); 11] = [
    ("store export", 0, r#""id":"account""#),
    ("state get account", 0, "7"),
    ("messages list --child nobody", 0, "No message is pending"),
    ("tasks", 0, "No task is open"),
    ("rows", 0, "No row was found"),
    ("state delete nobody", 3, "no saved state"),
    ("state delete account", 5, "migrate the schema first"),
    ("keys delete account note-1", 5, "migrate the schema first"),
    ("messages retry 1-2-3", 3, "no such message"),
    ("messages delete 1-2-3", 3, "no such message"),
    ("messages send order/1 paid", 5, "outside_messages"),
];

fn command(words: &str, url: &str) -> String {
    format!("HAULOUT_CLUSTER=shop haulout {words} --scope bank --store '{url}'")
}

/// Method: the file is not in WAL mode, so equal bytes show that neither its tables nor its journal mode have changed.
#[tokio::test]
async fn commands_leave_the_sqlite_file_of_an_earlier_release_as_it_is() {
    for dump in ["1", "1-addition-2"] {
        let cluster = Cluster::without_nodes();
        let path = cluster.folder.join("store.db");
        let sql = std::fs::read_to_string(format!("{DUMPS}/sqlite-{dump}.sql")).unwrap();
        rusqlite::Connection::open(&path).unwrap().execute_batch(&sql).unwrap();
        let before = std::fs::read(&path).unwrap();
        for (words, code, phrase) in COMMANDS {
            cluster.run(&command(words, "sqlite:store.db?mode=rwc")).await.expect(code, &[phrase]);
            assert!(std::fs::read(&path).unwrap() == before, "{words} has changed the dump {dump}");
        }
        assert_eq!(std::fs::read_dir(&cluster.folder).unwrap().count(), 1);
    }
}

/// Goal: the files `-wal` and `-shm` do not stay behind, because they would belong to the operator.
#[tokio::test]
async fn reading_leaves_no_file_beside_one_in_wal_mode() {
    let cluster = Cluster::without_nodes();
    let sql = std::fs::read_to_string(format!("{DUMPS}/sqlite-1.sql")).unwrap();
    let connection = rusqlite::Connection::open(cluster.folder.join("store.db")).unwrap();
    connection.execute_batch(&format!("{sql}; PRAGMA journal_mode = WAL")).unwrap();
    drop(connection);
    for (words, code, phrase) in COMMANDS {
        cluster.run(&command(words, "sqlite:store.db")).await.expect(code, &[phrase]);
        assert_eq!(std::fs::read_dir(&cluster.folder).unwrap().count(), 1, "{words}");
    }
}

#[tokio::test]
async fn a_file_without_a_store_is_refused_and_stays_empty() {
    let cluster = Cluster::without_nodes();
    let path = cluster.folder.join("empty.db");
    std::fs::write(&path, "").unwrap();
    for (words, ..) in COMMANDS {
        cluster.run(&command(words, "sqlite:empty.db")).await.expect(3, &["the database has no store"]);
        cluster.run(&command(words, "sqlite:missing.db")).await.expect(2, &["there is no SQLite file"]);
    }
    assert_eq!(std::fs::read(&path).unwrap(), b"");
    assert_eq!(std::fs::read_dir(&cluster.folder).unwrap().count(), 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_administrators_commands_add_nothing_to_postgres() {
    let [url, bin] = ["HAULOUT_TEST_POSTGRES", "HAULOUT_TEST_POSTGRES_BIN"]
        .map(|name| std::env::var_os(name).expect("it is run by .ci/postgres"));
    let cluster = Cluster::without_nodes();
    let psql = format!("{}/psql -qAt -v ON_ERROR_STOP=1 {}", bin.display(), url.display());
    let count = async |schema: &str| {
        let objects = "SELECT relnamespace FROM pg_class UNION ALL SELECT pronamespace FROM pg_proc";
        let sql =
            format!("SELECT count(*) FROM ({objects}) o (n) JOIN pg_namespace ON oid = n WHERE nspname = '{schema}'");
        cluster.run(&format!("{psql} -c \"{sql}\"")).await.text
    };
    for (dump, schema) in [("1", "of_0_1_2"), ("1-addition-2", "of_0_1_3")] {
        let restore = format!("sed s/dumped_schema/{schema}/g {DUMPS}/postgres-{dump}.sql | {psql} -o /dev/null");
        cluster.run(&restore).await.expect(0, &[]);
        let before = count(schema).await;
        for (words, code, phrase) in COMMANDS {
            cluster.run(&command(words, &format!("{}?schema={schema}", url.display()))).await.expect(code, &[phrase]);
        }
        assert_eq!(count(schema).await, before);
    }
    for (words, ..) in COMMANDS {
        let refused = cluster.run(&command(words, &format!("{}?schema=mistyped", url.display()))).await;
        refused.expect(3, &["the database has no store", "mistyped"]);
    }
    assert_eq!(count("mistyped").await, "0\n");
}
