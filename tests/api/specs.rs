//! What services do with specs across deployments: start them again, rename their kinds and inspect them.

use std::assert_matches;
use std::time::Duration;

use haulout::{
    BoxError, Child, ChildContext, ChildSpec, Config, Event, JoinScopeError, Node, Profile, Restart, Shutdown, Spec,
    SpecError, StartError, StartedOrUpdated, Supervisor, WaitError, Which,
};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::timeout;

const SOON: Duration = Duration::from_secs(20);

async fn start() -> Node {
    let settle_timeout = Some(Duration::from_millis(100));
    Node::builder(Config { profile: Profile::Local, settle_timeout, ..Config::default() }).start().await.unwrap()
}

/// Runs until it gets the stop signal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Copy {
    from: String,
    to: String,
}

impl Copy {
    fn new(from: &str, to: &str) -> Self {
        Copy { from: from.into(), to: to.into() }
    }

    fn spec(&self) -> ChildSpec {
        ChildSpec::new("copy", self).unwrap()
    }
}

impl Child for Copy {
    const KIND: &'static str = "copy";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

/// Starts a node and a scope in which each run reports its arguments.
async fn reporting() -> (Node, Supervisor, mpsc::UnboundedReceiver<Vec<u8>>) {
    let (tell, reports) = mpsc::unbounded_channel();
    let node = start().await;
    let scope = node.scope("scope").kind_fn(Copy::KIND, move |ctx, args| {
        tell.send(args.to_vec()).unwrap();
        async move {
            ctx.stopping().await;
            Ok(())
        }
    });
    let supervisor = scope.join().await.unwrap();
    (node, supervisor, reports)
}

/// Goal: one command starts a child whether it is new, unchanged or changed by a deployment. Method: the three cases in turn, then a
/// terminated child. The runs report their arguments.
#[tokio::test]
async fn start_or_update_starts_replaces_or_leaves_alone_and_says_which() {
    let (node, supervisor, mut reports) = reporting().await;
    let old = Copy::new("prod", "backup").spec();
    let new = Copy::new("prod", "archive").spec();
    let put = async |spec: &ChildSpec| supervisor.start_child(spec.clone()).or_update().running(SOON).await;
    assert_eq!(put(&old).await, Ok(StartedOrUpdated::New));
    assert_eq!(put(&old).await, Ok(StartedOrUpdated::Existing));
    assert_eq!(put(&new).await, Ok(StartedOrUpdated::Updated));
    assert_eq!(put(&new).await, Ok(StartedOrUpdated::Existing));
    supervisor.terminate_child("copy").await.unwrap();
    assert_eq!(put(&old).await, Ok(StartedOrUpdated::New));
    for expected in [&old, &new, &old] {
        let args = timeout(SOON, reports.recv()).await.expect("a run in time").unwrap();
        assert_eq!(args, expected.spec().args);
    }
    assert!(reports.try_recv().is_err(), "an equal spec restarts nothing");
    node.leave().await.unwrap();
}

/// Goal: the timeout of `running` covers the whole command, and the update takes effect even if it expires. Method: the new spec has a kind
/// that no node knows.
#[tokio::test]
async fn start_or_update_says_that_the_child_does_not_run_in_time() {
    let (node, supervisor, _told) = reporting().await;
    supervisor.start_child(Copy::new("prod", "backup").spec()).running(SOON).await.unwrap();
    let unknown = ChildSpec::raw("copy", "unknown", vec![]).unwrap();
    let late = supervisor.start_child(unknown.clone()).or_update().running(Duration::from_millis(50)).await;
    assert_eq!(late, Err(StartError::NotRunning(WaitError::Timeout)));
    assert_eq!(supervisor.start_child(unknown).or_update().replicated(3).await, Ok(StartedOrUpdated::Existing));
    node.leave().await.unwrap();
}

/// `Copy` in the next version of the service: more fields, in another order.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct NextCopy {
    #[serde(default)]
    compress: bool,
    #[serde(alias = "to")]
    target: String,
    from: String,
    #[serde(default, skip_serializing_if = "serde_json::Value::is_null")]
    options: serde_json::Value,
}

impl Child for NextCopy {
    const KIND: &'static str = Copy::KIND;

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

/// Goal: a new version of a service runs what an old one started, and shows it. Method: the types of both versions, on one node; a
/// spec that was saved counts as the same as the one that runs.
#[tokio::test]
async fn the_next_version_of_a_type_runs_what_the_last_one_started() {
    let node = start().await;
    let supervisor = node.scope("scope").kind::<NextCopy>().join().await.unwrap();
    let old = Copy::new("prod", "backup").spec();
    supervisor.start_child(old.clone()).running(SOON).await.unwrap();
    let listed = supervisor.specs(Which::Global).await.unwrap();
    assert_eq!(listed, std::slice::from_ref(&old));
    let next = listed[0].child::<NextCopy>().unwrap();
    let options = serde_json::Value::Null;
    assert_eq!(next, NextCopy { compress: false, target: "backup".into(), from: "prod".into(), options });

    let saved = serde_json::to_string(old.spec()).unwrap();
    let saved = ChildSpec::from_parts("copy", serde_json::from_str(&saved).unwrap()).unwrap();
    let again = async |spec: ChildSpec| supervisor.start_child(spec).or_update().running(SOON).await;
    assert_eq!(again(saved).await, Ok(StartedOrUpdated::Existing));
    let options = serde_json::json!({ "level": 3 });
    let replaced = ChildSpec::new("copy", &NextCopy { options, ..next }).unwrap();
    assert_eq!(again(replaced.clone()).await, Ok(StartedOrUpdated::Updated));
    let saved = ChildSpec::from_parts("copy", replaced.spec().clone()).unwrap();
    assert_eq!(again(saved.clone()).await, Ok(StartedOrUpdated::Existing));
    assert_eq!(saved.child::<NextCopy>().unwrap().options["level"], 3);
    node.leave().await.unwrap();
}

/// `Copy` before it was renamed.
#[derive(Serialize, Deserialize)]
struct Mirror(Copy);

impl Child for Mirror {
    const KIND: &'static str = "mirror";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        self.0.run(ctx).await
    }
}

/// `Copy` with a new name, and with a resource injected by its process.
#[derive(Debug, Serialize, Deserialize)]
struct Sync {
    #[serde(flatten)]
    copy: Copy,
    #[serde(skip)]
    desk: Option<mpsc::UnboundedSender<(String, Copy)>>,
}

impl Child for Sync {
    const KIND: &'static str = "sync";
    const FORMER_KINDS: &'static [&'static str] = &["copy", "mirror"];

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        let desk = self.desk.as_ref().ok_or("nothing was injected")?;
        Ok(desk.send((ctx.id().to_string(), self.copy.clone()))?)
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        ctx.stopping().await;
        Ok(())
    }
}

/// Goal: a renamed kind runs children that were started under its former names, and each gets the injected resources before its `init`.
/// Method: children of three kinds on a node that registers one type, which reports to the test.
#[tokio::test]
async fn a_renamed_kind_runs_children_of_its_former_names_with_injected_resources() {
    let node = start().await;
    let (desk, mut reports) = mpsc::unbounded_channel();
    let scope = node.scope("scope").kind_with(move |sync: &mut Sync| sync.desk = Some(desk.clone()));
    let supervisor = scope.join().await.unwrap();
    let kinds: Vec<String> = supervisor.members().borrow()[0].kinds.iter().map(|kind| kind.to_string()).collect();
    assert_eq!(kinds, ["copy", "mirror", "sync"]);
    let copy = Copy::new("prod", "backup");
    let specs = [
        ChildSpec::new("copy", &copy),
        ChildSpec::new("mirror", &Mirror(copy.clone())),
        ChildSpec::new("sync", &Sync { copy: copy.clone(), desk: None }),
    ];
    for spec in specs {
        let spec = spec.unwrap();
        let id = spec.id().to_string();
        supervisor.start_child(spec).running(SOON).await.unwrap();
        assert_eq!(timeout(SOON, reports.recv()).await.expect("its init in time"), Some((id, copy.clone())));
    }
    node.leave().await.unwrap();
}

/// Goal: a kind name is never ambiguous. Method: a type, and a second type that lists its name as a former one.
#[tokio::test]
async fn a_former_name_that_another_type_has_is_refused() {
    let node = start().await;
    let refused = node.scope("scope").kind::<Copy>().kind::<Sync>().join().await.unwrap_err();
    assert_eq!(refused, JoinScopeError::DuplicateKind("copy".into()));
    node.leave().await.unwrap();
}

/// Goal: a panic in the closure that injects resources affects only the children that need it. Method: a closure that panics.
#[tokio::test]
async fn a_panic_while_injecting_resources_is_a_failed_start() {
    let node = start().await;
    let scope = node.scope("scope").kind_with(|_: &mut Copy| panic!("no pool"));
    let supervisor = scope.join().await.unwrap();
    let mut events = supervisor.events();
    supervisor.start_child(Copy::new("prod", "backup").spec()).await.unwrap();
    let failed = async {
        loop {
            if let Event::ChildStartFailed { error, .. } = events.recv().await.unwrap() {
                return error;
            }
        }
    };
    assert_eq!(&*timeout(SOON, failed).await.expect("the failure in time"), "no pool");
    node.leave().await.unwrap();
}

/// Goal: the specs of all desired children can be read with their arguments, and terminated children are excluded. Method: more children
/// than one part of a listing holds, one of which is slow to stop after a terminate. The specs are compared with those that were started
/// and decoded as their type, and one is replaced.
#[tokio::test]
async fn specs_have_the_arguments_of_every_desired_child() {
    let node = start().await;
    let scope = node.scope("scope").kind::<Copy>().kind_fn("lingers", |_, _| std::future::pending());
    let supervisor = scope.join().await.unwrap();
    let lingers = ChildSpec::raw("lingers", "lingers", vec![]).unwrap().shutdown(Shutdown::Timeout(SOON));
    supervisor.start_child(lingers.clone()).running(SOON).await.unwrap();
    assert_eq!(supervisor.specs(Which::Local).await.unwrap(), [lingers]);
    supervisor.terminate_child("lingers").await.unwrap();
    assert_eq!(supervisor.which_children(Which::Local).await.unwrap().len(), 1, "it has not stopped");

    let copy = |number: usize| Copy::new(&format!("disk-{number}"), "backup");
    let mut specs: Vec<_> =
        (0..1_200).map(|number| ChildSpec::new(format!("copy-{number}"), &copy(number)).unwrap()).collect();
    specs.push(ChildSpec::raw("unknown", "unknown", vec![7]).unwrap());
    for spec in &specs {
        supervisor.start_child(spec.clone()).await.unwrap();
    }
    specs.sort_by(|one, other| one.id().cmp(other.id()));
    let listed = supervisor.specs(Which::Global).await.unwrap();
    assert_eq!(listed, specs);
    let last = listed.last().unwrap();
    let first = &listed[0];
    assert_eq!(first.child::<Copy>(), Ok(copy(0)));
    assert_matches!(last.child::<Copy>(), Err(SpecError::Deserialize(why)) if why.contains("\"unknown\""));

    let moved = ChildSpec::new(first.id(), &copy(7)).unwrap();
    supervisor.update_child(moved.clone()).await.unwrap();
    assert_eq!(supervisor.specs(Which::Global).await.unwrap()[0], moved);
    supervisor.terminate_child("unknown").await.unwrap();
    drop((supervisor, node));
}

/// Goal: a saved spec is restored unchanged. Method: a JSON round trip with a distinct value in every field. Then a spec that is too large
/// for any node.
#[test]
fn a_saved_spec_comes_back_whole_and_is_checked() {
    let spec = Copy::new("prod", "backup").spec().restart(Restart::Transient).shutdown(Shutdown::Brutal);
    let spec = spec.max_restarts(7, SOON).node_selector([("zone", "b"), ("disk", "fast")]).unwrap();
    let saved = serde_json::to_string(&(spec.id().to_string(), spec.spec())).unwrap();
    let (id, mut read): (String, Spec) = serde_json::from_str(&saved).unwrap();
    assert_eq!(ChildSpec::from_parts(id, read.clone()), Ok(spec));
    read.args = vec![0; 65_537].into();
    assert_eq!(ChildSpec::from_parts("copy", read), Err(SpecError::ArgsLength { len: 65_537 }));
}
