//! A service that embeds haulout. Read this file first.
//!
//! A service needs three things to be part of a cluster: a type for its work, here [`ServiceMonitor`]; a [`Node`], built from a
//! [`Config`]; and a [`Supervisor`], through which any instance of the service starts, terminates, lists and [calls](LastCheck) the
//! work of all instances. The rest of this file is specific to the example: a journal, and the service's user interface, which is a
//! pipe to the orchestrator.

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use haulout::proto::{Rule, Rules};
use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Event, Key, LeaveError, Node, Supervisor, Which};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio::time::{interval, sleep, timeout};

use crate::control::{Answer, Checked, Listed, Request};
use crate::{clock, journal, process};

/// How long a service may take to accept a connection.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Simulates the time that real work needs to shut down. A node that did not wait for it would run a second copy at the same time.
const CLOSING_TIME: Duration = Duration::from_millis(50);

/// A child that monitors one TCP service. Its fields are its arguments, which are sent to the node that runs it.
#[derive(Serialize, Deserialize)]
struct ServiceMonitor {
    target: String,
    check_interval: Duration,
    journals: PathBuf,
}

impl Child for ServiceMonitor {
    const KIND: &'static str = "service-monitor";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let mut journal = journal::Run::open(&self.journals, &ctx)?;
        let mut ticks = interval(self.check_interval);
        let mut inbox = ctx.inbox();
        let mut last = None;
        loop {
            let mut next_check = pin!(async {
                ticks.tick().await;
                check(&self.target).await
            });
            let result = loop {
                tokio::select! {
                    result = &mut next_check => break Some(result),
                    // Requests do not interrupt the check.
                    received = inbox.next() => match received {
                        Some(mut received) => if let Some((LastCheck {}, reply)) = received.read() {
                            reply.send(Checked { node: ctx.node().to_owned(), result: last.clone() });
                        },
                        None => break None, // the monitor was asked to stop
                    },
                }
            };
            let Some(result) = result else { break };
            journal.checked(result.clone())?;
            last = Some(result);
        }
        sleep(CLOSING_TIME).await;
        Ok(())
    }
}

/// A request for the result of a monitor's last check. Any node can send it.
#[derive(Serialize, Deserialize)]
struct LastCheck {}

impl haulout::Request for LastCheck {
    const NAME: &'static str = "last-check";
    type Reply = Checked;
}

async fn check(target: &str) -> String {
    let began = clock::now();
    match timeout(CHECK_TIMEOUT, TcpStream::connect(target)).await {
        Ok(Ok(_)) => format!("up in {}", clock::show(Duration::from_nanos(clock::now() - began))),
        Ok(Err(error)) => format!("down: {error}"),
        Err(_) => format!("down: no answer within {CHECK_TIMEOUT:?}"),
    }
}

/// The command line of the service.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct NodeOptions {
    /// A `haulout::Config` in TOML.
    #[arg(long)]
    pub(crate) config: PathBuf,
    /// The directory of the journals.
    #[arg(long)]
    pub(crate) journals: PathBuf,
    /// How often a monitor checks its service.
    #[arg(long, value_parser = humantime::parse_duration)]
    pub(crate) check_interval: Duration,
    /// Disable a protocol rule, to show that the checker detects it.
    #[arg(long = "break")]
    pub(crate) is_broken: bool,
    /// Log everything.
    #[arg(long)]
    pub(crate) verbose: bool,
}

/// The size limit of the configuration file.
const CONFIG_MIB_MAX: u64 = 4;

/// Runs the service until its stdin is closed.
pub(crate) async fn run(options: NodeOptions) -> Result<(), BoxError> {
    let text = haulout::text_file::read(&options.config, CONFIG_MIB_MAX)
        .map_err(|error| format!("{} {error}", options.config.display()))?;
    // The full TOML error would print the offending line, which may contain a key.
    let read = toml::from_str(&text);
    let config: Config = read.map_err(|error| Key::hide_in(error.message()))?;
    let rules = if options.is_broken { Rules::without(Rule::Ask) } else { Rules::default() };
    let node = Node::builder(config).rules(rules).start().await?;
    let monitors = node.scope("monitors").kind::<ServiceMonitor>().version(env!("CARGO_PKG_VERSION")).join().await?;

    tokio::spawn(note_losses(monitors.events(), node.name().to_owned(), options.journals.clone()));
    process::answer(&Answer::Ready { addr: node.addr().to_string() }).await?;
    let mut requests = process::Requests::new();
    while let Some(request) = requests.next().await? {
        let answer = serve(&monitors, &options, request).await;
        process::answer(&answer.unwrap_or_else(|error| Answer::Refused(error.to_string()))).await?;
    }
    match node.leave().await {
        Err(LeaveError::Unavailable(_)) => Ok(()), // the node has already left
        left => Ok(left?),
    }
}

async fn serve(monitors: &Supervisor, options: &NodeOptions, request: Request) -> Result<Answer, BoxError> {
    match request {
        Request::Start { id, target } => {
            let monitor =
                ServiceMonitor { target, check_interval: options.check_interval, journals: options.journals.clone() };
            monitors.start_child(ChildSpec::new(id, &monitor)?).await?;
            Ok(Answer::Done)
        }
        Request::Terminate { id } => {
            monitors.terminate_child(id).await?;
            Ok(Answer::Done)
        }
        Request::Ask { id } => Ok(Answer::Checked(monitors.child(id).call(LastCheck {}).await?)),
        Request::List => {
            let children = monitors.which_children(Which::Global).await?;
            let listed = children.into_iter().map(|child| Listed {
                id: child.id.to_string(),
                node: child.node.as_deref().unwrap_or("-").to_owned(),
                state: child.state.to_string(),
            });
            Ok(Answer::Listing(listed.collect()))
        }
        Request::Members => {
            let members = monitors.members();
            let settled =
                members.borrow().iter().filter(|member| member.settled).map(|member| member.name.to_string()).collect();
            Ok(Answer::Members(settled))
        }
        Request::Leave => {
            monitors.node().leave().await?;
            Ok(Answer::Done)
        }
    }
}

/// Writes a journal entry whenever this node learns that a member is down.
async fn note_losses(mut events: Receiver<Event>, node: String, journals: PathBuf) -> Result<(), BoxError> {
    loop {
        match events.recv().await {
            Ok(Event::MemberDown(member)) => journal::lost(&journals, &node, &member.name)?,
            Ok(event) => tracing::info!(?event),
            Err(RecvError::Lagged(missed)) => tracing::warn!(missed, "events were read too slowly"),
            Err(RecvError::Closed) => return Ok(()),
        }
    }
}
