//! `haulout`: inspects and changes a running cluster, as a client. `docs/operating.md` is its manual.

mod arguments;
mod clients;
mod commands;
mod configuration;
mod context;
mod database;
mod discovery;
mod failure;
mod output;
mod sqlite_log;
mod values;
mod warnings;

use std::process::ExitCode;

use crate::arguments::Cli;
use crate::context::Context;
use crate::failure::{Exit, Failure};
use crate::output::Output;

/// Showing the most deeply nested value that can be stored takes several megabytes in a debug build. Unused stack costs no memory.
const STACK_BYTES: usize = 64 << 20;

#[allow(clippy::disallowed_methods, reason = "the program never runs in the test kit")]
fn main() -> ExitCode {
    match std::thread::Builder::new().name("main".into()).stack_size(STACK_BYTES).spawn(run) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        // The usual stack is enough for all other values.
        Err(_) => run(),
    }
}

fn run() -> ExitCode {
    let Cli { common, command } = match Cli::from_arguments() {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() && std::env::args_os().any(|word| word == "--json") => {
            Output { is_json: true }.error(Exit::Usage, error.to_string().trim_start_matches("error: ").trim_end());
            return ExitCode::from(Exit::Usage as u8);
        }
        Err(error) => error.exit(),
    };

    let context = Context::new(common);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::usage(format!("cannot start its threads: {error}")));
    let command = async {
        let result = commands::run(command, &context).await;
        if let Some(log) = context.sqlite_log.get() {
            log.await_removal().await;
        }
        result
    };
    let exit = match runtime.and_then(|runtime| runtime.block_on(command)) {
        Ok(exit) => exit,
        Err(Failure(exit, message)) => {
            context.out.error(exit, &message);
            exit
        }
    };
    ExitCode::from(exit as u8)
}
