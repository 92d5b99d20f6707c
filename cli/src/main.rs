//! `haulout`: inspects and changes a running cluster, as a client. `docs/operating.md` is its manual.

mod arguments;
mod commands;
mod context;
mod failure;
mod output;
mod values;

use std::process::ExitCode;

use crate::arguments::{Cli, Command};
use crate::context::Context;
use crate::failure::{Exit, Failure};
use crate::output::Output;

fn main() -> ExitCode {
    let Cli { common, command } = match Cli::from_arguments() {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() && std::env::args_os().any(|word| word == "--json") => {
            Output { is_json: true }.error(Exit::Usage, error.to_string().trim_start_matches("error: ").trim_end());
            return ExitCode::from(Exit::Usage as u8);
        }
        Err(error) => error.exit(),
    };
    if let Command::Doctor { mode } = &command {
        return commands::doctor(mode, &common);
    }
    let context = Context::new(common);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::usage(format!("cannot start its threads: {error}")));
    let exit = match runtime.and_then(|runtime| runtime.block_on(commands::run(command, &context))) {
        Ok(exit) => exit,
        Err(Failure(exit, message)) => {
            context.out.error(exit, &message);
            exit
        }
    };
    ExitCode::from(exit as u8)
}
