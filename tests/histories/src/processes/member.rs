//! What a node or a client runs: this program, started again by the [cluster](super::cluster).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use haulout::nodes::Security;
use haulout::{BoxError, Client, Config, Node, Store};
use tokio::time::sleep;

use super::database;
use super::directory::Directory;
use super::network::Host;
use crate::history::Phase;
use crate::rng::Rng;
use crate::workload::{self, Endpoint, Recorder, SCOPE};

/// How often a process reads the phase.
const PHASE_INTERVAL: Duration = Duration::from_millis(100);

/// The longest pause between two commands of the operator.
const COMMAND_PAUSE_MAX: Duration = Duration::from_secs(3);

/// How many callers a process has for each kind. Callers spend much of a fault waiting for timeouts, and there is only one run.
const CALLERS_PER_KIND: usize = 3;

#[derive(Debug, clap::Args)]
pub(crate) struct MemberOptions {
    #[arg(long)]
    seed: u64,
    /// Differs between all processes of the run.
    #[arg(long)]
    number: u64,
    #[arg(long)]
    node_count: u8,
    #[arg(long)]
    directory: PathBuf,
    #[command(subcommand)]
    role: Role,
}

#[derive(Clone, Copy, Debug, PartialEq, clap::Subcommand)]
pub(super) enum Role {
    /// Runs the actors and callers, and leaves on SIGTERM.
    Node { host: u8 },
    /// Runs callers.
    Client,
    /// A client that also gives commands, makes the final reads, and then ends.
    Operator,
}

impl Role {
    pub(super) fn name(self) -> String {
        match self {
            Role::Node { host } => Host(host).to_string(),
            Role::Client => "client".into(),
            Role::Operator => "operator".into(),
        }
    }

    /// Returns the subcommand that selects this role.
    pub(super) fn arguments(self) -> Vec<String> {
        match self {
            Role::Node { host } => vec!["node".into(), host.to_string()],
            Role::Client | Role::Operator => vec![self.name()],
        }
    }
}

pub(crate) async fn run_member(options: MemberOptions) -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let MemberOptions { seed, number, role, .. } = options;
    let directory = Directory::open(&options.directory);
    let recorder = Arc::new(Recorder::new(seed, None, number, directory.journal(number)?));
    // A node that starts late must not write after the others have stopped.
    recorder.set_phase(directory.phase()?);

    let member = Member { role, number, hosts: Host::all(options.node_count), directory, recorder };
    tokio::select! {
        result = member.run() => result,
        result = member.follow_phase() => result,
    }
}

struct Member {
    role: Role,
    number: u64,
    hosts: Vec<Host>,
    directory: Directory,
    recorder: Arc<Recorder>,
}

impl Member {
    async fn run(&self) -> Result<(), BoxError> {
        match self.role {
            Role::Node { host } => self.run_node(Host(host)).await,
            Role::Client => {
                self.start_client().await?;
                std::future::pending().await
            }
            Role::Operator => self.run_operator().await,
        }
    }

    async fn follow_phase(&self) -> Result<(), BoxError> {
        loop {
            sleep(PHASE_INTERVAL).await;
            self.recorder.set_phase(self.directory.phase()?);
        }
    }

    fn config(&self) -> Config {
        Config {
            seeds: self.hosts.iter().map(|host| host.node_addr().to_string()).collect(),
            security: Security::Plaintext { allow_beyond_loopback: true },
            ..Config::default()
        }
    }

    async fn run_node(&self, host: Host) -> Result<(), BoxError> {
        let shutdown = haulout::shutdown_signal()?;
        let config = Config { name: Some(host.to_string()), bind: host.node_addr(), ..self.config() };
        let node = Node::builder(config).start().await?;
        tokio::select! {
            result = self.serve(&node) => result?,
            () = shutdown => {}
        }
        Ok(node.leave().await?)
    }

    /// Runs the actors and the callers. Returns only with an error.
    async fn serve(&self, node: &Node) -> Result<(), BoxError> {
        // The database may be down when a node starts.
        let store = Store::builder(database::url()).connect_lazy()?;
        let scope = node.scope(SCOPE).store(store);
        let supervisor = workload::register(scope, self.recorder.seed).join().await?;
        spawn_callers(&Endpoint::of_node(&self.role.name(), supervisor.clone(), self.recorder.clone()));

        // A fault may keep the node from settling for a while, which `ready` reports as an error.
        while supervisor.ready().await.is_err() {
            sleep(Duration::from_secs(1)).await;
        }
        self.directory.set_ready(self.number)?;
        std::future::pending().await
    }

    async fn start_client(&self) -> Result<Client, BoxError> {
        let client = Client::connect(self.config(), SCOPE).await?;
        spawn_callers(&Endpoint::of_client(&self.role.name(), client.clone(), self.recorder.clone()));
        self.directory.set_ready(self.number)?;
        Ok(client)
    }

    async fn run_operator(&self) -> Result<(), BoxError> {
        let recorder = &self.recorder;
        let client = self.start_client().await?;
        let nodes: Vec<String> = self.hosts.iter().map(Host::to_string).collect();
        let mut rng = Rng::new(recorder.seed, "operator");
        let gives_commands = rng.one_in(2);
        loop {
            sleep(rng.duration(COMMAND_PAUSE_MAX)).await;
            match recorder.phase() {
                Phase::Faults if gives_commands => workload::run_command(&client, &nodes, recorder, &mut rng).await,
                Phase::Faults | Phase::CatchingUp | Phase::Calm => {}
                Phase::Final => break,
            }
        }
        let store = Store::connect(database::url()).await?;
        workload::finish(&client, &store, &nodes, recorder).await
    }
}

fn spawn_callers(endpoint: &Endpoint) {
    for _ in 0..CALLERS_PER_KIND {
        workload::spawn_callers(endpoint);
    }
}
