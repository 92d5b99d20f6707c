//! Publishing figures to whatever recorder the service has installed.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use haulout::{Config, Node};
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::service::LONG;

/// Keeps which metrics there are.
#[derive(Clone, Default)]
pub(crate) struct Names(Arc<(Mutex<BTreeSet<String>>, Notify)>);

impl Names {
    /// The global recorder. A process can install only one, so tests share it.
    pub(crate) fn installed() -> &'static Names {
        static NAMES: OnceLock<Names> = OnceLock::new();
        NAMES.get_or_init(|| {
            let names = Names::default();
            metrics::set_global_recorder(names.clone()).map_err(|_| "a recorder is installed already").unwrap();
            names
        })
    }

    fn note(&self, key: &Key) {
        let labels: Vec<_> = key.labels().map(|label| format!("{}={}", label.key(), label.value())).collect();
        self.0.0.lock().unwrap().insert(format!("{}{{{}}}", key.name(), labels.join(",")));
        self.0.1.notify_waiters();
    }

    pub(crate) async fn wait_for(&self, name: &str) {
        loop {
            let registered = self.0.1.notified();
            if self.0.0.lock().unwrap().contains(name) {
                return;
            }
            registered.await;
        }
    }
}

impl Recorder for Names {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        self.note(key);
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        self.note(key);
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

/// Goal: dashboards find their metrics under the same names and labels; `figures` has all names. Method: one counter, one
/// gauge and one of a scope.
#[tokio::test(flavor = "multi_thread")]
async fn figures_are_published_under_their_names_and_labels() {
    let names = Names::installed();
    let config = Config { name: Some("published".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let _supervisor = node.scope("jobs").join().await.unwrap();
    for name in [
        "haulout_starts{node=published}",
        "haulout_members_alive{node=published}",
        "haulout_scope_children_running{node=published,scope=jobs}",
    ] {
        timeout(LONG, names.wait_for(name)).await.unwrap_or_else(|_| panic!("{name} is not published"));
    }
    node.leave().await.unwrap();
}
