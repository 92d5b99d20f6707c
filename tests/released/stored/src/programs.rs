//! Runs the programs of the workspace. Cargo builds only a package's own programs for its tests, so these must be built first.

use std::env;
use std::process::Output;

use tokio::process::Command;
use tokio::time::timeout;

use crate::ROOT;
use crate::waiting::LONG;

/// Runs a program in the root of the repository, with only these environment variables. Its path is relative to `target/debug`.
pub async fn run(program: &str, arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    let test = env::current_exe().unwrap();
    let found = test.ancestors().map(|directory| directory.join(program)).find(|path| path.is_file());
    let path =
        found.unwrap_or_else(|| panic!("{program} is not built: tests/released/stored/README.md has the command"));

    let mut command = Command::new(path);
    command.args(arguments).current_dir(ROOT).env_clear().envs(variables.iter().copied()).kill_on_drop(true);
    timeout(LONG, command.output()).await.unwrap_or_else(|_| panic!("{program} {arguments:?} does not end")).unwrap()
}

/// Runs the program `haulout` with the words of a command line.
pub async fn haulout(line: &str, variables: &[(&str, &str)]) -> Output {
    run("haulout", &Vec::from_iter(line.split(' ')), variables).await
}
