//! The program as an operator runs it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Output};

use crate::ports::free_addr;
use crate::{config, start};

/// A configuration in a file, removed at the end.
struct File(PathBuf);

impl File {
    fn new(name: &str, text: &str) -> Self {
        let path = std::env::temp_dir().join(format!("haulout-doctor-{}-{name}.toml", std::process::id()));
        std::fs::write(&path, text).expect("a file can be written");
        File(path)
    }

    fn of_seed(name: &str, seed: SocketAddr) -> Self {
        File::new(name, &format!("name = {name:?}\nseeds = [\"{seed}\"]\n"))
    }
}

impl Drop for File {
    fn drop(&mut self) {
        // It may be gone already.
        let _ = std::fs::remove_file(&self.0);
    }
}

fn run(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_haulout-doctor")).args(arguments).output().expect("it was built")
}

/// Goal: the exit code gives scripts the result, and the output explains it to people. Method: a running node, a closed port, and an
/// invalid configuration.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_exit_code_reports_the_result() {
    let node = start(config("node", &[])).await;
    let file = File::of_seed("here", node.addr());
    let well = tokio::task::spawn_blocking(move || run(&["check", "--config", file.0.to_str().expect("a path")]));
    let well = well.await.expect("it ends");
    let lines = String::from_utf8_lossy(&well.stdout);
    assert_eq!(well.status.code(), Some(0), "{lines}");
    assert!(lines.contains(&format!("ok      udp       to {}: 128 bytes there and back", node.addr())), "{lines}");

    let closed = File::of_seed("closed", free_addr());
    let failed = run(&["check", "--config", closed.0.to_str().expect("a path")]);
    assert_eq!(failed.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&failed.stdout).contains("FAILED  tcp"));

    let wrong = File::new("wrong", "port = 7946\n");
    for arguments in [&[][..], &["check"], &["check", "--config", wrong.0.to_str().expect("a path")]] {
        let unusable = run(arguments);
        assert_eq!(unusable.status.code(), Some(2), "{arguments:?}");
        assert!(!unusable.stderr.is_empty());
    }
    assert_eq!(run(&["--help"]).status.code(), Some(0));
}

/// Goal: no input makes the program print a key. Method: keys with wrong syntax or in wrong places, and invalid key files.
#[test]
fn no_key_is_printed() {
    const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    let ring = |line: &str| format!("[security]\nmode = \"keyring\"\n{line}\n");
    let keys = File::new("keys", &format!("{KEY}x\n"));
    for (text, expected) in [
        (ring(&format!("keys = [{KEY}]")), "keys must be quoted and in a list"),
        (ring(&format!("keys = \"{KEY}")), "line 3: "),
        (ring("keys = [\"a-short-secret\"]"), "security.keys has an invalid key in entry 1"),
        (ring(&format!("env = \"{KEY}\"")), "security.env contains a key"),
        (ring(&format!("key = \"{KEY}\"")), "unknown field `key` in [security]: did you mean `keys`?"),
        (ring(&format!("file = {:?}", keys.0)), "line 1: a key is 32 bytes"),
        (format!("{KEY}\n"), "line 1: "),
        (format!("seeds = {{ a = 1 }} # {KEY}\n"), "line 1: seeds is a table"),
    ] {
        let file = File::new("secret", &text);
        let ended = run(&["check", "--config", file.0.to_str().expect("a path")]);
        let reported = [ended.stdout, ended.stderr].concat();
        let reported = String::from_utf8_lossy(&reported);
        assert_eq!(ended.status.code(), Some(2), "{reported}");
        assert!(reported.contains(expected), "{text}{reported}");
        assert!(!reported.contains(&KEY[..12]) && !reported.contains("a-short-secret"), "{reported}");
    }
}

/// Goal: the doctor can read its configuration from the environment. Method: the environment names a closed port as a seed.
#[test]
fn the_environment_can_be_examined() {
    let mut doctor = Command::new(env!("CARGO_BIN_EXE_haulout-doctor"));
    let checked =
        doctor.args(["check", "--env"]).env("HAULOUT_SEEDS", free_addr().to_string()).output().expect("it was built");
    assert_eq!(checked.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&checked.stdout).contains("FAILED  tcp"));
    let misspelt = doctor.env("HAULOUT_SEED", "db:1").output().expect("it was built");
    assert!(String::from_utf8_lossy(&misspelt.stderr).contains("HAULOUT_SEED (did you mean HAULOUT_SEEDS?)"));
    let wrong = doctor.env("HAULOUT_BIND", "10.0.0.5").output().expect("it was built");
    assert_eq!(wrong.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&wrong.stderr).contains("HAULOUT_BIND \"10.0.0.5\" has no port"));
}
