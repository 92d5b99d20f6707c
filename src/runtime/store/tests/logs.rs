//! Connects in a process of its own, to see what is logged. A store logs on its own thread, so only a global subscriber sees it.

use std::process::Command;

use super::support::*;
use crate::runtime::store::{Store, variable};

/// Returns what a process prints that connects, saves and erases. `wrapper` is a command that runs its arguments.
pub(crate) fn output_of_connecting(url: &str, wrapper: &[&str]) -> String {
    let program = std::env::current_exe().unwrap();
    let mut words = wrapper.iter().copied().chain([program.to_str().unwrap(), "--nocapture", "connects_and_logs"]);
    let output = Command::new(words.next().unwrap()).args(words).env("HAULOUT_TEST_LOG", url).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The other process. It does nothing in a normal run of the tests.
#[tokio::test]
async fn connects_and_logs() {
    let Some(url) = variable("HAULOUT_TEST_LOG") else { return };
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).init();
    match Store::connect(url).await {
        Ok(store) => {
            let scope = Scope::of(&store, "shop", "bank");
            scope.erase("erased", scope.save_cart("erased", 1).await).await;
            scope.save_cart("logged", 1).await;
            println!("saved with the kind {:?}", scope.kind("logged").await);
        }
        Err(error) => println!("refused: {error}"),
    }
}
