//! The end of a node, while the service goes on. This is a separate test binary because the panic hook is global.

use std::future::pending;
use std::sync::Mutex;
use std::time::Duration;

use haulout::actor::{
    Actor, ActorContext, ActorOptions, Background, Finish, Handle, HandleStream, Streamed, Subscriber, Task,
    TaskContext, TaskError, TaskOptions,
};
use haulout::rates::RateLimit;
use haulout::{BoxError, Child, ChildContext, ChildSpec, Client, Config, Node, Store, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

const HOUR: Duration = Duration::from_hours(1);

/// What is in use when the node ends. Each has a node of its own, or one could keep the timers of another alive.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Feature {
    Load,
    SharedRate,
    IdleTimeout,
    UnansweredCall,
    Watch,
    Client,
    Stream,
    Alarm,
    RunningTask,
    TaskInBackoff,
    TasksAtSharedRate,
}

haulout::impl_request!(Feature as "feature" => ());

const FEATURES: [Feature; 11] = [
    Feature::Load,
    Feature::SharedRate,
    Feature::IdleTimeout,
    Feature::UnansweredCall,
    Feature::Watch,
    Feature::Client,
    Feature::Stream,
    Feature::Alarm,
    Feature::RunningTask,
    Feature::TaskInBackoff,
    Feature::TasksAtSharedRate,
];

#[derive(Serialize, Deserialize)]
struct Feed(Feature);

impl Child for Feed {
    const KIND: &'static str = "feed";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        match self.0 {
            Feature::Load => ctx.add_load(1.0),
            Feature::IdleTimeout => _ = ctx.inbox().idle_timeout(HOUR).next().await,
            Feature::SharedRate => {
                let rate = ctx.shared_rate("provider")?;
                tokio::spawn(async move { while rate.permit().await.is_ok() {} });
            }
            _ => {}
        }
        ctx.stopping().await;
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Shop {}

impl Actor for Shop {
    const KIND: &'static str = "shop";
    type Requests = (Feature, Streamed<Follow>, Background<Job>);
}

impl Handle<Feature> for Shop {
    async fn handle(&mut self, feature: Feature, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        match feature {
            Feature::Alarm => ctx.alarm("later", ctx.now() + HOUR, feature),
            Feature::RunningTask | Feature::TaskInBackoff | Feature::TasksAtSharedRate => {
                for number in 0..10 {
                    ctx.start_task(&number.to_string(), Job(feature));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Follow;

haulout::impl_request!(Follow as "follow" => ());

impl HandleStream<Follow> for Shop {
    async fn handle(
        &mut self,
        _: Follow,
        to: &mut Subscriber<Follow>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        to.keep_open();
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Job(Feature);

impl Task<Shop> for Job {
    const NAME: &'static str = "job";
    type Output = ();

    async fn run(self, _: &TaskContext<Shop>) -> Result<(), BoxError> {
        match self.0 {
            Feature::RunningTask => pending().await,
            Feature::TaskInBackoff => Err("the provider is down".into()),
            _ => Ok(()),
        }
    }
}

impl Finish<Job> for Shop {
    async fn finish(&mut self, _: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        Ok(())
    }
}

async fn start(feature: Feature) -> Result<Supervisor, BoxError> {
    let node = Node::builder(Config { settle_timeout: Some(Duration::ZERO), ..Config::default() }).start().await?;
    let mut scope =
        node.scope("shop").store(Store::connect("sqlite::memory:").await?).outside_messages().kind::<Feed>();
    let mut jobs = TaskOptions::default().grace_period(Duration::ZERO);
    if matches!(feature, Feature::SharedRate | Feature::TasksAtSharedRate) {
        scope = scope.shared_rate("provider", RateLimit::new(1, Duration::from_secs(1)));
        jobs = jobs.shared_rate("provider");
    }
    Ok(scope.actor_with::<Shop>(ActorOptions::default().task::<Job>(jobs)).join().await?)
}

async fn begin_to_use(supervisor: &Supervisor, feature: Feature) -> Result<(), BoxError> {
    supervisor.start_child(ChildSpec::new("feed", &Feed(feature))?).running(HOUR).await?;
    let feed = supervisor.child("feed");
    let shop = supervisor.actor::<Shop>("a");
    shop.call(feature).await?;
    match feature {
        Feature::UnansweredCall => {
            tokio::spawn(feed.call(feature).within(Duration::from_secs(1)).into_future());
        }
        Feature::Watch => {
            tokio::spawn(async move { feed.ended().await });
        }
        Feature::Stream => {
            let mut stream = shop.subscribe(Follow).await?;
            tokio::spawn(async move { stream.next().await });
        }
        Feature::Client => {
            let seeds = vec![supervisor.node().addr().to_string()];
            let client = Client::connect(Config { seeds, ..Config::default() }, "shop").await?;
            client.actor::<Shop>("a").send(feature).await?;
        }
        _ => {}
    }
    Ok(())
}

/// Goal: nothing panics when a node ends, and none of its tasks stays behind. Method: with each feature in use, one node leaves and one
/// is only dropped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_ends_without_a_panic_whatever_is_in_use() -> Result<(), BoxError> {
    static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.lock().unwrap().push(panic.to_string());
        print(panic);
    }));

    for feature in FEATURES {
        for leaves in [true, false] {
            println!("{feature:?}, leaves: {leaves}");
            let supervisor = start(feature).await?;
            begin_to_use(&supervisor, feature).await?;
            // Nothing shows when the background tasks have set their timers.
            sleep(Duration::from_millis(50)).await;
            if leaves {
                supervisor.node().leave().await?;
            }
        }
    }

    let runtime = tokio::runtime::Handle::current().metrics();
    let deadline = Instant::now() + Duration::from_secs(30);
    while runtime.num_alive_tasks() > 0 && Instant::now() < deadline {
        sleep(Duration::from_millis(50)).await;
    }
    let panics = PANICS.lock().unwrap().clone();
    assert_eq!((panics, runtime.num_alive_tasks()), (Vec::new(), 0));
    Ok(())
}

/// Goal: `serve` ends on a signal, whether its node runs children or still waits for its cluster, and also after an error or another
/// task's leave. The node has left in each case. The cases share one test, because a signal reaches the whole process.
#[cfg(unix)]
#[tokio::test]
async fn serve_leaves_on_a_signal_and_after_an_error() -> Result<(), BoxError> {
    use haulout::{JoinScopeError, ServeError, Unavailable};
    use rustix::process::{Signal, getpid, kill_process};

    let has_begun = std::sync::Arc::new(tokio::sync::Notify::new());
    let serve = |node: &Node, name: &str, members: usize| {
        let has_begun = has_begun.clone();
        let work = move |ctx: ChildContext| {
            has_begun.notify_one();
            async move {
                ctx.stopping().await;
                Ok(())
            }
        };
        tokio::time::timeout(
            Duration::from_secs(30),
            node.scope("s").members_min(members).singleton(name, work).serve(),
        )
    };

    let node = Node::builder(Config::default()).start().await?;
    let terminate = async {
        has_begun.notified().await;
        kill_process(getpid(), Signal::TERM)
    };
    tokio::join!(serve(&node, "cleaner", 1), terminate).0??;
    assert_eq!(node.lateness(), Err(Unavailable::NodeGone));

    let node = Node::builder(Config::default()).start().await?;
    let interrupt = async { kill_process(getpid(), Signal::INT) };
    tokio::join!(serve(&node, "cleaner", 2), interrupt).0??;
    assert_eq!(node.lateness(), Err(Unavailable::NodeGone));

    let node = Node::builder(Config::default()).start().await?;
    let leave = async {
        has_begun.notified().await;
        node.leave().await
    };
    tokio::join!(serve(&node, "cleaner", 1), leave).0??;

    let node = Node::builder(Config::default()).start().await?;
    assert!(matches!(serve(&node, "a/b", 1).await?, Err(ServeError::Join(JoinScopeError::InvalidName { .. }))));
    assert_eq!(node.lateness(), Err(Unavailable::NodeGone));
    Ok(())
}

/// Goal: PID 1 does not lose a signal that arrives before `serve`. Method: the test runs again as PID 1 of a namespace of its own.
#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "needs unshare"]
async fn pid_1_keeps_a_signal_from_before_serve() -> Result<(), BoxError> {
    use rustix::process::{Signal, getpid, kill_process};

    if std::process::id() != 1 {
        let mut command = tokio::process::Command::new("unshare");
        command.args(["--user", "--map-root-user", "--pid", "--fork", "--kill-child"]).arg(std::env::current_exe()?);
        let output = command.args(["--ignored", "--exact", "pid_1_keeps_a_signal_from_before_serve"]).output().await?;
        assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
        return Ok(());
    }
    let node = Node::builder(Config::default()).start().await?;
    // This listener only shows when the signal has arrived. One that is created later does not see that signal.
    let mut arrival = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    kill_process(getpid(), Signal::TERM)?;
    tokio::time::timeout(Duration::from_secs(30), arrival.recv()).await?;
    let of_web_server = haulout::shutdown_signal()?;
    tokio::time::timeout(Duration::from_secs(30), node.scope("s").serve()).await??;
    Ok(tokio::time::timeout(Duration::from_secs(30), of_web_server).await?)
}
