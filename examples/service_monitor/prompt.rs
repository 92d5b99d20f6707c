//! The interactive prompt of `--keep`.

use haulout::{BoxError, HostPort};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::clock;
use crate::control::{Answer, Request};
use crate::orchestrator::Orchestrator;
use crate::services::Service;

const HELP: &str = "commands:
    list                    show which node runs each monitor
    start <host:port>       start a monitor through the first node
    terminate <monitor>     terminate a monitor through the last node
    ask <monitor>           request its last result from every node
    kill <node>             kill a node with SIGKILL
    leave <node>            make a node drain and leave
    join                    start a new process
    help                    show this list
    quit                    stop all nodes and check the journals (also at the end of input)";

/// Executes commands from stdin until `quit`. Returns the monitors that were terminated and not started again, with the time of each
/// termination.
pub(crate) async fn interact(orchestrator: &mut Orchestrator) -> Result<Vec<(String, u64)>, BoxError> {
    orchestrator.screen.disable_live_table();
    orchestrator.screen.print(HELP);
    if let Some(config) = orchestrator.names().first().map(|name| orchestrator.config_of(name)) {
        let program = format!("cargo run -p haulout-cli -- --config '{}'", config.display());
        orchestrator.screen.print(&format!(
            "in another terminal:\n    {program} status\n    {program} console --allow-changes   # then open the URL that it prints"
        ));
    }

    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let mut terminated = Vec::new();
    loop {
        let line = tokio::select! {
            line = lines.next_line() => line?,
            // Keep reading the journals, so that no backlog builds up.
            watched = orchestrator.watch(std::time::Duration::from_hours(1)) => { watched?; continue }
        };
        let Some(line) = line else { return Ok(terminated) };
        let words: Vec<_> = line.split_whitespace().collect();
        if words == ["quit"] {
            return Ok(terminated);
        }
        if let Err(error) = execute(orchestrator, &words, &mut terminated).await {
            orchestrator.screen.log(format!("command failed: {error}"));
        }
    }
}

async fn execute(
    orchestrator: &mut Orchestrator,
    words: &[&str],
    terminated: &mut Vec<(String, u64)>,
) -> Result<(), BoxError> {
    let names = orchestrator.names();
    match words {
        [] => {}
        ["list"] => {
            orchestrator.poll()?;
            let table = orchestrator.table();
            orchestrator.screen.keep(&table);
            for overlap in orchestrator.history.overlaps() {
                orchestrator.screen.log(format!("ran twice: {overlap}"));
            }
        }
        ["start", target] => {
            let target = target.parse::<HostPort>()?.to_string();
            let service = Service { id: target.clone(), target };
            let first = names.first().ok_or("no node is left")?;
            orchestrator.ask(first, &Request::Start { id: service.id.clone(), target: service.target.clone() }).await?;
            terminated.retain(|(id, _)| *id != service.id);
            orchestrator.services.retain(|other| other.id != service.id);
            orchestrator.services.push(service);
        }
        ["terminate", id] => {
            let last = names.last().ok_or("no node is left")?;
            orchestrator.ask(last, &Request::Terminate { id: (*id).to_owned() }).await?;
            orchestrator.services.retain(|service| service.id != *id);
            terminated.push(((*id).to_owned(), clock::now()));
        }
        ["ask", id] => {
            let answers = orchestrator.ask_all(&Request::Ask { id: (*id).to_owned() }).await?;
            for (asking, answer) in names.iter().zip(answers) {
                let Answer::Checked(said) = answer else { continue };
                let result = said.result.unwrap_or_else(|| "not checked yet".into());
                orchestrator.screen.log(format!("{asking} called {id} on {}: {result}", said.node));
            }
        }
        ["kill", name] => {
            orchestrator.kill(name).await?;
        }
        ["leave", name] => orchestrator.leave(name).await?,
        ["join"] => {
            let name = orchestrator.launch()?;
            orchestrator.ready(&name).await?;
        }
        ["help"] => orchestrator.screen.print(HELP),
        [unknown, ..] => {
            orchestrator.screen.log(format!("unknown command {unknown:?} with {} arguments", words.len() - 1));
            orchestrator.screen.print(HELP);
        }
    }
    Ok(())
}
