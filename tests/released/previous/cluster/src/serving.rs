//! What all services have in common: how their children write their journal, and how requests are answered.

use std::fs::{File, OpenOptions, read_to_string};
use std::io::Write;
use std::process;
use std::sync::OnceLock;
use std::time::Duration;

use haulout::{BoxError, ChildContext, ChildSpec, Config, Node, Restart, ScopeBuilder, Supervisor, Which};
use tokio::io::{AsyncBufReadExt, BufReader};

pub(crate) const SCOPE: &str = "works";
/// How long a child takes to stop. A node that does not wait for that runs a duplicate.
const CLOSING_TIME: Duration = Duration::from_millis(20);
/// How long a command may wait for its child to run.
const RUNNING_TIMEOUT: Duration = Duration::from_secs(20);
/// The size of arguments that do not fit in a datagram.
const BALLAST_BYTES: usize = 20_000;

static JOURNAL: OnceLock<File> = OnceLock::new();

/// What differs between the versions.
pub(crate) trait Version {
    const NAME: &'static str;

    /// A child with this id and these arguments.
    fn child(id: &str, text: String, ballast: Vec<u8>) -> Result<ChildSpec, BoxError>;

    fn register(scope: ScopeBuilder) -> ScopeBuilder;

    /// Starts a child and waits until it runs, unless it ends by itself. Returns whether it is new.
    async fn start(supervisor: &Supervisor, spec: ChildSpec, running: Option<Duration>) -> Result<bool, BoxError>;

    /// Whether a child is in the journal and in listings. One that comes and goes by itself is in neither.
    fn is_listed(_id: &str) -> bool {
        true
    }

    /// Answers a request that only this service knows.
    async fn serve(_supervisor: &Supervisor, _words: &[&str]) -> Result<String, BoxError> {
        Err("no such request".into())
    }
}

/// What every child does.
pub(crate) async fn work(ctx: ChildContext, text: String) -> Result<(), BoxError> {
    let _run = Run::begin(&ctx, &text);
    if text == "once" {
        return Ok(());
    }
    ctx.stopping().await;
    tokio::time::sleep(CLOSING_TIME).await;
    Ok(())
}

/// A run in the journal. It is dropped with the child's future, so it also records the end of an aborted run.
struct Run(String);

impl Run {
    fn begin(ctx: &ChildContext, text: &str) -> Self {
        let run = Run(format!("{} {} {}", process::id(), ctx.node(), ctx.id()));
        note(&format!("begin {} {text}\n", run.0));
        run
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        note(&format!("end {}\n", self.0));
    }
}

/// Appends a line, in one write.
fn note(line: &str) {
    let journal = JOURNAL.get().expect("it is opened first");
    (&*journal).write_all(line.as_bytes()).expect("the journal can be written");
}

/// Runs a node until its stdin ends.
pub(crate) async fn run<V: Version>() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [config, journal, zone, startup] = &arguments[..] else {
        return Err("usage: service CONFIG JOURNAL ZONE ID=TEXT,...".into());
    };
    JOURNAL.get_or_init(|| OpenOptions::new().append(true).open(journal).expect("the journal is there"));
    let config: Config = toml::from_str(&read_to_string(config)?)?;
    let node = Node::builder(config).start().await?;
    let startup = startup.split(',').filter_map(|child| child.split_once('='));
    let startup = startup.map(|(id, text)| spec::<V>(id, text)).collect::<Result<Vec<_>, _>>()?;
    let scope = V::register(node.scope(SCOPE));
    let supervisor = scope.children(startup).label("zone", zone).version(V::NAME).join().await?;
    println!("ready");
    let mut requests = BufReader::new(tokio::io::stdin()).lines();
    while let Some(request) = requests.next_line().await? {
        answer(serve::<V>(&supervisor, &request).await);
    }
    Ok(node.leave().await?)
}

/// Prints the line that answers a request.
pub(crate) fn answer(result: Result<String, BoxError>) {
    match result {
        Ok(answer) => println!("ok {answer}"),
        Err(error) => println!("error {error}"),
    }
}

/// The prefix of an id determines the spec, so that every node builds the same one.
fn spec<V: Version>(id: &str, text: &str) -> Result<ChildSpec, BoxError> {
    let ballast = if id.starts_with("large") { vec![7; BALLAST_BYTES] } else { Vec::new() };
    let spec = V::child(id, text.into(), ballast)?;
    Ok(match id.split('-').next() {
        Some("west") => spec.node_selector([("zone", "west")])?,
        Some("brief") => spec.restart(Restart::Transient),
        _ => spec,
    })
}

async fn serve<V: Version>(supervisor: &Supervisor, request: &str) -> Result<String, BoxError> {
    let words: Vec<&str> = request.split(' ').collect();
    match words[..] {
        ["start", id, text] => {
            let is_new = V::start(supervisor, spec::<V>(id, text)?, Some(RUNNING_TIMEOUT)).await?;
            Ok(if is_new { "new" } else { "existing" }.into())
        }
        ["start-briefly", id, text] => {
            V::start(supervisor, spec::<V>(id, text)?, None).await?;
            Ok(String::new())
        }
        ["update", id, text] => {
            supervisor.update_child(spec::<V>(id, text)?).running(RUNNING_TIMEOUT).await?;
            Ok(String::new())
        }
        ["terminate", id] => {
            supervisor.terminate_child(id).replicated(1).await?;
            Ok(String::new())
        }
        ["where", id] => Ok(supervisor.wait_until_running(id, RUNNING_TIMEOUT).await?.node.to_string()),
        ["list"] => {
            let children = supervisor.which_children(Which::Global).await?;
            let listed = children.iter().filter(|child| V::is_listed(&child.id.to_string())).map(|child| {
                match (&child.node, &child.state) {
                    (Some(node), state) => format!("{}:{node}:{state}", child.id),
                    (None, state) => format!("{}:nowhere:{state}", child.id),
                }
            });
            Ok(listed.collect::<Vec<_>>().join(";"))
        }
        ["members"] => {
            let members = supervisor.members().borrow().clone();
            let settled = members.iter().filter(|member| member.settled && !member.draining);
            Ok(settled.map(|member| member.name.to_string()).collect::<Vec<_>>().join(";"))
        }
        ["why-not-ready"] => Ok(supervisor.ready().await.err().ok_or("it is ready")?.to_string()),
        ["problems"] => {
            let problems = supervisor.status().await?.problems();
            Ok(problems.iter().map(|problem| problem.text.as_str()).collect::<Vec<_>>().join(";"))
        }
        ["refused"] => {
            let counters = supervisor.node().stats().await?.counters().collect::<Vec<_>>();
            let refused = counters.iter().filter(|(name, count)| name.starts_with("refused_") && *count > 0);
            Ok(refused.map(|(name, count)| format!("{name}={count}")).collect::<Vec<_>>().join(" "))
        }
        _ => V::serve(supervisor, &words).await,
    }
}
