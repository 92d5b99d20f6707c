//! What the manifests promise, played on processes.

use std::path::PathBuf;

use haulout::Key;

use crate::cluster::Cluster;
use crate::manifests::Manifests;
use crate::names::Answers;
use crate::stage;

/// Goal: with the settings of the manifest, every job runs exactly once after whatever ordinary operation does, and never twice at a
/// time. Method: pods that start before their name resolves, and then see one pod each; one that is killed; deployments that also
/// change the key; none at all, and all again.
#[test]
fn pods_of_a_deployment_run_every_job_once() {
    stage::play("story::pods_of_a_deployment_run_every_job_once", |folder| {
        story("docs/deploy/deployment.yaml", folder)
    });
}

/// The same for pods that keep their names, but not their addresses.
#[test]
fn pods_of_a_stateful_set_run_every_job_once() {
    stage::play("story::pods_of_a_stateful_set_run_every_job_once", |folder| {
        story("docs/deploy/statefulset.yaml", folder)
    });
}

async fn story(manifest: &str, folder: PathBuf) {
    let mut cluster = Cluster::new(Manifests::with(manifest), folder).await;
    let replicas = cluster.manifests.workload.spec.replicas;
    let [old, new] = [Key::new([1; 32]), Key::new([2; 32])].map(|key| key.to_base64());

    cluster.set_keys(&old);
    cluster.scale(replicas).await;
    cluster.live().await;
    for pod in &cluster.pods {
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
    cluster.every_job_once("scaled to zero and back, while the name still leads to those that are gone").await;
    cluster.scale(0).await;
}

/// Goal: a pod that the cluster turns away disturbs nobody and is not ready, which stops a deployment at its first pod; and it is not
/// turned away any more when those who did so are gone. Method: one with another key beside the others, which are then taken away.
#[test]
fn a_pod_with_a_wrong_key_is_not_ready_before_it_is_the_last() {
    stage::play("story::a_pod_with_a_wrong_key_is_not_ready_before_it_is_the_last", |folder| async move {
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
        cluster.every_job_once("beside one with a wrong key").await;

        cluster.pods.insert(0, odd);
        cluster.scale(1).await;
        cluster.ready().await;
        cluster.scale(2).await;
        cluster.every_job_once("the one with the other key, and a second one").await;
        cluster.scale(0).await;
    });
}
