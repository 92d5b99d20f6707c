//! Runs the commands.

mod changes;
mod children;
mod console;
mod events;
mod handlers;
mod members;
mod overrides;
mod rates;
mod status;
mod store;
mod top;

use std::process::ExitCode;

use clap::CommandFactory;

use self::overrides::Change;
use crate::arguments::{Cli, Command, Common};
use crate::context::Context;
use crate::failure::{Exit, Result};

pub(crate) async fn run(command: Command, context: &Context) -> Result {
    match command {
        Command::Status => status::status(context).await,
        Command::Children(filter) => children::list(context, filter).await,
        Command::Top { limit } => top::top(context, limit.into()).await,
        Command::Handlers => handlers::handlers(context).await,
        Command::Describe { id } => children::describe(context, context.id(&id)?).await,
        Command::Explain { id } => children::explain(context, context.id(&id)?).await,
        Command::Plan(plan) => members::plan(context, plan).await,
        Command::Start(start) => changes::start(context, start).await,
        Command::Terminate { id } => changes::terminate(context, context.id(&id)?).await,
        Command::Delete { id, with_keys } => changes::delete(context, context.id(&id)?, with_keys).await,
        Command::Restart { id } => changes::restart(context, context.id(&id)?).await,
        Command::Suspend { ids } => overrides::run(context, &ids, Change::Suspend).await,
        Command::Resume { ids } => overrides::run(context, &ids, Change::Resume).await,
        Command::Move { ids, to, .. } => {
            overrides::run(context, &ids, to.map_or(Change::MoveBack, Change::MoveTo)).await
        }
        Command::Call(call) => changes::call(context, call).await,
        Command::Drain { node, timeout } => members::drain(context, &node, timeout).await,
        Command::Undrain { node } => members::undrain(context, &node).await,
        Command::EndHold { rate } => rates::end_hold(context, &rate).await,
        Command::Events(options) => events::events(context, options).await,
        Command::Metrics { node } => members::metrics(context, &node).await,
        Command::State(command) => store::state(context, command).await,
        Command::Messages(command) => store::messages::run(context, command).await,
        Command::Tasks(options) => store::tasks::run(context, options).await,
        Command::Rows(options) => store::rows::run(context, options).await,
        Command::Keys(command) => store::keys::run(context, command).await,
        Command::Store(command) => store::store(context, command).await,
        Command::Console(console) => console::serve(context, console).await,
        Command::Completions { shell } => {
            // The generator would panic on a closed pipe.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "haulout", &mut script);
            context.out.verbatim(&script)?;
            Ok(Exit::Fine)
        }
        // The doctor needs a runtime of its own, so `main` runs that command.
        Command::Doctor { .. } => Ok(Exit::Usage),
    }
}

pub(crate) fn doctor(mode: &str, common: &Common) -> ExitCode {
    let print = |finding: &haulout::doctor::Finding| {
        let out = crate::output::Output { is_json: common.json };
        // A closed pipe is no reason to stop checking.
        let _ = out.either(&serde_json::json!(finding), finding);
    };
    let mut config = haulout::doctor::program::load(common.config.as_deref(), crate::output::warn);
    if let Ok(config) = &mut config
        && !common.seed.is_empty()
    {
        config.seeds.clone_from(&common.seed);
    }
    match config.and_then(|config| haulout::doctor::program::run(mode, config, print)) {
        Ok(failed) => ExitCode::from(Exit::attention_if(failed > 0) as u8),
        Err(why) => {
            crate::output::Output { is_json: common.json }.error(Exit::Usage, &why);
            ExitCode::from(Exit::Usage as u8)
        }
    }
}
