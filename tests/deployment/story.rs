//! Runs the manifests as processes, and checks their guarantees.

use std::path::PathBuf;

use haulout::{Client, Config, Key, Security};

use crate::cluster::{Cluster, until};
use crate::dns::Answers;
use crate::manifests::Manifests;
use crate::namespace;

/// Goal: with the settings of the manifest, every job runs exactly once after each routine operation, and never twice at once. The actors keep their
/// counts. Method: pods
/// start before their name resolves, and then see one pod each. One is killed, deployments also rotate the key, and the workload is scaled
/// to zero and back.
#[test]
fn pods_of_a_deployment_run_every_job_once() {
    namespace::run("story::pods_of_a_deployment_run_every_job_once", |folder| {
        story("docs/deploy/deployment.yaml", folder, true)
    });
}

/// The same for pods that keep their names, but not their addresses.
#[test]
fn pods_of_a_stateful_set_run_every_job_once() {
    namespace::run("story::pods_of_a_stateful_set_run_every_job_once", |folder| {
        story("docs/deploy/statefulset.yaml", folder, true)
    });
}

/// The same without a store, where the pods can find each other only by DNS.
#[test]
fn pods_without_a_store_run_every_job_once() {
    namespace::run("story::pods_without_a_store_run_every_job_once", |folder| {
        story("docs/deploy/deployment.yaml", folder, false)
    });
}

async fn story(manifest: &str, folder: PathBuf, has_store: bool) {
    let mut cluster = Cluster::new(Manifests::with(manifest), folder).await;
    cluster.has_store = has_store;
    let replicas = cluster.manifests.workload.spec.replicas;
    let [old, new] = [Key::new([1; 32]), Key::new([2; 32])].map(|key| key.to_base64());

    cluster.set_keys(&old);
    cluster.scale(replicas).await;
    cluster.live().await;
    for pod in cluster.pods.iter().filter(|_| !has_store) {
        assert!(!cluster.is_ready(pod).await, "{} can't have found the others", pod.name);
    }
    cluster.records.answer_with(Answers::OneOf);
    cluster.every_job_once("names that resolve late, to one pod at a time").await;
    cluster.records.answer_with(Answers::All);

    cluster.lose_pod().await;
    cluster.every_job_once("a pod killed").await;

    for (step, keys) in [format!("{old}\n{new}"), format!("{new}\n{old}"), new].iter().enumerate() {
        cluster.set_keys(keys);
        cluster.deploy().await;
        cluster.every_job_once(&format!("a deployment, with step {} of a new key", step + 1)).await;
    }

    cluster.scale(0).await;
    assert!(cluster.journal.read().0.is_empty(), "a job outlives its pod");
    cluster.records.answer_with(Answers::Old);
    cluster.scale(replicas).await;
    cluster.live().await;
    cluster.records.answer_with(Answers::All);
    cluster.every_job_once("scaled to zero and back, while DNS still returns the old pods").await;
    cluster.scale(0).await;
}

/// Goal: a pod that the cluster refuses disturbs no member and is not ready, which stops a deployment at its first pod. It becomes ready
/// once the pods that refused it are gone. Method: a pod with another key starts next to the others, which are then removed.
#[test]
fn a_pod_with_a_wrong_key_is_not_ready_before_it_is_the_last() {
    namespace::run("story::a_pod_with_a_wrong_key_is_not_ready_before_it_is_the_last", |folder| async move {
        let mut cluster = Cluster::new(Manifests::with("docs/deploy/deployment.yaml"), folder).await;
        cluster.records.answer_with(Answers::All);
        cluster.set_keys(&Key::new([1; 32]).to_base64());
        cluster.scale(2).await;
        cluster.every_job_once("two pods").await;

        cluster.set_keys(&Key::new([2; 32]).to_base64());
        cluster.scale(3).await;
        cluster.logs("a node refused this one, so it runs no children").await;
        cluster.live().await;
        let odd = cluster.pods.pop().expect("it was started last");
        assert!(!cluster.is_ready(&odd).await);
        cluster.every_job_once("next to a pod with a wrong key").await;

        cluster.pods.insert(0, odd);
        cluster.scale(1).await;
        cluster.ready().await;
        cluster.scale(2).await;
        cluster.every_job_once("the one with the other key, and a second one").await;
        cluster.scale(0).await;
    });
}

/// Goal: a client can connect through `kubectl port-forward`, which dials 127.0.0.1 inside the pod. Method: one pod with the environment of
/// the manifest.
#[test]
fn a_client_reaches_a_pod_on_loopback() {
    namespace::run("story::a_client_reaches_a_pod_on_loopback", |folder| async move {
        let mut cluster = Cluster::new(Manifests::with("docs/deploy/deployment.yaml"), folder).await;
        let key = Key::new([1; 32]);
        cluster.records.answer_with(Answers::All);
        cluster.set_keys(&key.to_base64());
        cluster.binds_all = true;
        cluster.scale(1).await;
        cluster.ready().await;

        let config = |seed: &str| Config {
            seeds: vec![seed.into()],
            security: Security::Keyring { keys: vec![key.clone()], file: None, env: None },
            ..Config::default()
        };
        cluster.every_job_once("one pod on every interface").await;
        until("a client lists the jobs", async || {
            let client = Client::connect(config("127.0.0.1:7946"), "jobs").await.map_err(|error| error.to_string())?;
            let jobs = client.which_children().await.map_err(|error| error.to_string())?;
            if jobs.iter().filter(|child| child.kind.as_str() == "job").count() == 12 {
                Ok(())
            } else {
                Err(format!("{jobs:?}"))
            }
        })
        .await;
    });
}

/// Goal: a client times out on a name that does not resolve, whatever the resolver's own timeout. Method: a DNS server that never answers,
/// for which the resolver would wait for minutes.
#[test]
fn a_client_gives_up_a_silent_name_service() {
    namespace::run("story::a_client_gives_up_a_silent_name_service", |folder| async move {
        let _silent = std::net::UdpSocket::bind("127.0.0.1:53").expect("the port is free here");
        std::fs::write(folder.join("resolv.conf"), "nameserver 127.0.0.1\noptions timeout:30 attempts:5\n")
            .expect("it is ours");
        let config = Config { seeds: vec!["jobs:7946".into()], ..Config::default() };
        let error = Client::connect(config, "jobs").await.expect_err("nobody answers").to_string();
        assert!(error.contains("jobs:7946: the name service has not answered within 6s"), "{error}");
    });
}
