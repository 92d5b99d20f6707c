//! Runs the commands.

mod changes;
mod children;
mod console;
mod doctor;
mod events;
mod handlers;
mod jobs;
mod members;
mod overrides;
mod rates;
mod status;
mod store;
mod top;

use clap::CommandFactory;

use self::overrides::Change;
use crate::arguments::{Cli, Command};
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
        Command::Jobs => jobs::jobs(context).await,
        Command::Run { id, tick, failed } => jobs::run(context, context.id(&id)?, tick, failed).await,
        Command::Cancel { id, tick } => jobs::cancel(context, context.id(&id)?, tick).await,
        Command::Dismiss { id, tick } => jobs::dismiss(context, context.id(&id)?, tick).await,
        Command::Abort { id } => jobs::abort(context, context.id(&id)?).await,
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
        Command::Doctor { mode } => doctor::run(context, mode).await,
        Command::Completions { shell } => {
            // The generator would panic on a closed pipe.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "haulout", &mut script);
            context.out.verbatim(&script)?;
            Ok(Exit::Fine)
        }
    }
}
