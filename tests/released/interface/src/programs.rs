//! Calling the programs: every option of the released revision is still taken.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

/// A program of the repository, as the package `released-programs` builds it.
pub(crate) fn program(name: &str) -> Command {
    let test = std::env::current_exe().expect("the test has a path");
    let profile = test.ancestors().nth(2).expect("tests are in deps/");
    let path = profile.join("examples").join(format!("released-{}", name.replace('_', "-")));
    assert!(path.exists(), "{} is not built: use tests/released/run.sh program", path.display());
    let mut command = Command::new(path);
    command.current_dir(ROOT);
    command
}

/// Asserts that each command line in `text` parses.
pub(crate) fn assert_accepted(text: &str) {
    let commands = text.lines().filter(|line| !line.starts_with('#'));
    let refused: Vec<String> = commands
        .filter_map(|line| {
            let (name, options) = line.split_once(' ').expect("a program and its options");
            let output = program(name).args(options.split(' ')).arg("--help").output().expect("it runs");
            let is_taken = output.status.success() && !output.stdout.is_empty();
            (!is_taken).then(|| format!("{line}\n{}", String::from_utf8_lossy(&output.stderr)))
        })
        .collect();
    assert!(refused.is_empty(), "{}", refused.join("\n"));
}

#[test]
fn every_option_is_still_taken() {
    assert_accepted(include_str!("../files/commands.txt"));
}

/// Goal: both commands of the doctor take a file of configuration and tell what they find, a line each. Method: one takes the
/// place of a node on a free port, the other looks at it.
#[test]
fn the_doctor_checks_and_serves() {
    let dir = std::env::temp_dir().join(format!("released-doctor-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let file = |name: &str, text: String| {
        let path = dir.join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let serving = file("serve.toml", "bind = \"127.0.0.1:0\"".into());
    let mut server = program("haulout-doctor");
    let mut server = server.args(["serve", "--config"]).arg(serving).stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    // Kept: it goes on telling, and must be able to.
    let mut told = BufReader::new(server.stdout.take().unwrap());
    told.read_line(&mut line).unwrap();
    let addr = line.split(' ').find(|word| word.starts_with("127.0.0.1:")).unwrap_or_default().to_owned();
    let checking = file("check.toml", format!("seeds = [{addr:?}]"));
    let checked = program("haulout-doctor").args(["check", "--config"]).arg(checking).output();
    server.kill().and_then(|()| server.wait()).unwrap();
    std::fs::remove_dir_all(&dir).unwrap();
    let checked = checked.unwrap();
    let text = String::from_utf8_lossy(&checked.stdout);
    assert!(line.starts_with("ok ") && checked.status.success(), "{line}{text}");
    assert!(text.lines().any(|line| line.starts_with("ok      handshake")), "{text}");
}
