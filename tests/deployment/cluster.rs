//! Emulates what Kubernetes does with the manifests: it starts pods with new addresses, probes and replaces them, and publishes them in
//! DNS.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use haulout::{Config, Store};
use tokio::task::JoinSet;

use crate::dns::Records;
use crate::jobs::Runs;
use crate::journal::Journal;
use crate::manifests::{Container, Kind, Manifests, Probe, STORE};
use crate::pod::Pod;

/// The timeout of every wait. It is generous, for loaded machines.
const DEADLINE: Duration = Duration::from_mins(1);

/// How often a condition is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How many jobs the example has.
const JOBS: usize = 12;

pub(crate) struct Cluster {
    pub(crate) manifests: Manifests,
    pub(crate) records: Records,
    pub(crate) pods: Vec<Pod>,
    pub(crate) journal: Journal,
    /// Whether pods listen on every interface, as the manifest says. They share one network here, so only a single pod can.
    pub(crate) binds_all: bool,
    /// Whether pods get the store of the manifest.
    pub(crate) has_store: bool,
    folder: PathBuf,
    started: u8,
    /// The number of deployments so far.
    revision: u8,
}

impl Cluster {
    /// Returns a cluster without pods, whose DNS server does not know the service name yet.
    pub(crate) async fn new(manifests: Manifests, folder: PathBuf) -> Cluster {
        let records = Records::serve(&format!("{}.default.svc.cluster.local", manifests.service.metadata.name)).await;
        Cluster {
            manifests,
            records,
            pods: Vec::new(),
            journal: Journal(folder.join("journal")),
            binds_all: false,
            has_store: true,
            folder,
            started: 0,
            revision: 1,
        }
    }

    /// Writes the secret for all pods that start from now on.
    pub(crate) fn set_keys(&self, keys: &str) {
        let volumes = &self.manifests.workload.spec.template.spec.volumes;
        for volume in volumes {
            let folder = self.folder.join(&volume.name);
            fs::create_dir_all(&folder).expect("a folder");
            let file = folder.join("keys");
            fs::write(&file, keys).expect("it can be written");
            fs::set_permissions(&file, fs::Permissions::from_mode(volume.secret.default_mode)).expect("it is ours");
        }
    }

    /// Starts a pod, under the first free name if names are kept.
    fn start_pod(&mut self) {
        self.started += 1;
        let addr = Ipv4Addr::new(10, 42, 1, self.started);
        let workload = &self.manifests.workload;
        let named = |suffix: String| format!("{}-{suffix}", workload.metadata.name);
        let name = match workload.kind {
            Kind::Deployment => named(format!("7c9f-{:03x}", self.started)),
            Kind::StatefulSet => (0..)
                .map(|ordinal| named(format!("{ordinal}")))
                .find(|name| self.pods.iter().all(|pod| pod.name != *name))
                .expect("there are many numbers"),
        };
        let container = workload.spec.template.spec.container();
        let mut environment = container.environment(&name, &addr.to_string(), self.revision, &self.folder);
        if !self.binds_all {
            environment.insert("HAULOUT_BIND".into(), environment["HAULOUT_ADVERTISE"].clone());
        }
        if !self.has_store {
            environment.remove(STORE);
        }
        self.pods.push(Pod::start(name, addr, environment, &self.journal, &self.folder));
        self.publish();
    }

    /// Publishes the pods in DNS, including those that are not ready, as the service specifies.
    fn publish(&self) {
        self.records.set(self.pods.iter().map(|pod| pod.addr).collect());
    }

    /// Starts or terminates pods, all at once, until there are `replicas`.
    pub(crate) async fn scale(&mut self, replicas: usize) {
        while self.pods.len() < replicas {
            self.start_pod();
        }
        let mut leaving = JoinSet::new();
        for pod in self.pods.drain(replicas..) {
            leaving.spawn(pod.terminate(self.manifests.workload.spec.template.spec.grace_period()));
        }
        leaving.join_all().await;
        self.publish();
    }

    /// Replaces every pod as the workload kind does: by starting successors first, or by reusing names.
    pub(crate) async fn deploy(&mut self) {
        let grace_period = self.manifests.workload.spec.template.spec.grace_period();
        self.revision += 1;
        let mut leaving = JoinSet::new();
        for _ in 0..self.pods.len() {
            match self.manifests.workload.kind {
                Kind::Deployment => {
                    self.start_pod();
                    self.ready().await;
                    // The next pod starts without waiting for this one to exit.
                    leaving.spawn(self.pods.remove(0).terminate(grace_period));
                }
                Kind::StatefulSet => {
                    // The new ones are in front, so the last one is old.
                    let old = self.pods.pop().expect("one for each turn");
                    old.terminate(grace_period).await;
                    self.start_pod();
                    self.pods.rotate_right(1);
                    self.ready().await;
                }
            }
            self.publish();
        }
        leaving.join_all().await;
    }

    /// Kills a pod, and starts another one in its place.
    pub(crate) async fn lose_pod(&mut self) {
        self.pods.remove(0).kill(&self.journal).await;
        self.start_pod();
    }

    async fn passes(&self, pod: &Pod, choose: fn(&Container) -> &Probe) -> bool {
        let container = self.manifests.workload.spec.template.spec.container();
        let probe = choose(container);
        pod.probe(container.port_of(probe), &probe.http_get.path).await
    }

    pub(crate) async fn is_ready(&self, pod: &Pod) -> bool {
        self.passes(pod, |container| &container.readiness_probe).await
    }

    pub(crate) async fn is_live(&self, pod: &Pod) -> bool {
        self.passes(pod, |container| &container.liveness_probe).await
    }

    /// Waits until every pod is ready.
    pub(crate) async fn ready(&self) {
        until("all pods are ready", async || {
            for pod in &self.pods {
                self.is_ready(pod).await.then_some(()).ok_or_else(|| format!("{} is not", pod.name))?;
            }
            Ok(())
        })
        .await;
    }

    /// Waits until every pod is live.
    pub(crate) async fn live(&self) {
        until("all pods are live", async || {
            for pod in &self.pods {
                self.is_live(pod).await.then_some(()).ok_or_else(|| format!("{} is not", pod.name))?;
            }
            Ok(())
        })
        .await;
    }

    /// Waits until the pod that was started last has logged this.
    pub(crate) async fn logs(&self, line: &str) {
        let log = self.pods.last().expect("there is one").log(&self.folder);
        until("it is in the log", async || {
            let text = fs::read_to_string(&log).expect("a log can be read");
            if text.contains(line) { Ok(()) } else { Err(text) }
        })
        .await;
    }

    /// Waits until the actor of each job has counted its latest run. It must have saved that count, and no reply may have repeated one.
    async fn every_count_is_saved(&self) {
        let store =
            Store::connect(&format!("sqlite:{}", self.folder.join("jobs.db").display())).await.expect("it opens");
        let states = store.saved_states(&Config::default().cluster, "jobs");
        until("every run is counted", async || {
            let counts = self.journal.counts();
            for (job, counts) in &counts {
                assert!(counts.is_sorted_by(|one, next| one < next), "{job} has lost its count: {counts:?}");
                let saved = states.get(format!("runs/{job}")).await.expect("it is readable").expect("it is saved");
                assert!(Some(&saved.decode::<Runs>().expect("it fits").count) >= counts.last(), "{job}: {counts:?}");
            }
            if counts.len() == JOBS && self.journal.uncounted().is_empty() {
                Ok(())
            } else {
                Err(format!("{:?}", self.journal.uncounted()))
            }
        })
        .await;
    }

    /// Waits until every pod is ready and every job runs, and fails if one ever ran twice.
    pub(crate) async fn every_job_once(&self, when: &str) {
        self.ready().await;
        until("every job runs once", async || {
            let (places, overlaps) = self.journal.read();
            assert!(overlaps.is_empty(), "{when}: {overlaps:?}");
            let is_here = |place: &Vec<String>| self.pods.iter().any(|pod| [pod.name.clone()] == place[..]);
            if places.len() == JOBS && places.values().all(is_here) { Ok(()) } else { Err(format!("{places:?}")) }
        })
        .await;
        if self.has_store {
            self.every_count_is_saved().await;
        }
        self.live().await;
        println!("{when}: {} pods run {JOBS} jobs, each once", self.pods.len());
    }
}

/// Waits until a condition holds. Panics after the deadline, with the last reason why it did not hold.
pub(crate) async fn until(what: &str, mut check: impl AsyncFnMut() -> Result<(), String>) {
    let mut reason = String::new();
    let watch = async {
        while let Err(why) = check().await {
            reason = why;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let held = tokio::time::timeout(DEADLINE, watch).await;
    assert!(held.is_ok(), "{what}: not within {DEADLINE:?}; last reason: {reason}");
}
