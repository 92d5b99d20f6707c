//! The manifests for Kubernetes, as far as they concern a node.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use crate::yaml;

/// The variable with the URL of the store.
pub(crate) const STORE: &str = "HAULOUT_STORE";

/// Labels, and environments.
pub(crate) type Names = BTreeMap<String, String>;

pub(crate) fn text(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The manifests that are applied together.
#[derive(Debug)]
pub(crate) struct Manifests {
    pub(crate) service: Service,
    pub(crate) budget: Budget,
    pub(crate) workload: Workload,
}

impl Manifests {
    /// Loads the workload in this file, with the resources that both workloads share.
    pub(crate) fn with(workload: &str) -> Manifests {
        let shared = yaml::documents(&text("docs/deploy/service.yaml"));
        let [service, budget] = &shared[..] else { panic!("{} documents", shared.len()) };
        let workloads = yaml::documents(&text(workload));
        let [workload] = &workloads[..] else { panic!("{} documents", workloads.len()) };
        Manifests { service: yaml::read(service), budget: yaml::read(budget), workload: yaml::read(workload) }
    }
}

#[derive(Debug, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) name: String,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Service {
    pub(crate) metadata: Metadata,
    pub(crate) spec: ServiceSpec,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ServiceSpec {
    #[serde(rename = "clusterIP")]
    pub(crate) cluster_ip: String,
    pub(crate) publish_not_ready_addresses: bool,
    pub(crate) selector: Names,
    pub(crate) ports: Vec<Port>,
}

/// A port of a service or a container.
#[derive(Debug, Deserialize)]
pub(crate) struct Port {
    pub(crate) name: String,
    #[serde(alias = "containerPort")]
    pub(crate) port: u16,
    #[serde(default = "tcp")]
    pub(crate) protocol: String,
}

fn tcp() -> String {
    "TCP".into()
}

#[derive(Debug, Deserialize)]
pub(crate) struct Budget {
    pub(crate) spec: BudgetSpec,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BudgetSpec {
    pub(crate) max_unavailable: usize,
    pub(crate) selector: Selector,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Selector {
    pub(crate) match_labels: Names,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(crate) enum Kind {
    Deployment,
    StatefulSet,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Workload {
    pub(crate) kind: Kind,
    pub(crate) metadata: Metadata,
    pub(crate) spec: WorkloadSpec,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WorkloadSpec {
    pub(crate) replicas: usize,
    pub(crate) selector: Selector,
    pub(crate) template: Template,
    pub(crate) service_name: Option<String>,
    pub(crate) pod_management_policy: Option<String>,
    /// Only the strategy that this test emulates is supported.
    pub(crate) strategy: Option<Value>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Template {
    pub(crate) metadata: Labels,
    pub(crate) spec: PodSpec,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Labels {
    pub(crate) labels: Names,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PodSpec {
    pub(crate) termination_grace_period_seconds: u64,
    containers: Vec<Container>,
    pub(crate) volumes: Vec<Volume>,
}

impl PodSpec {
    pub(crate) fn container(&self) -> &Container {
        let [container] = &self.containers[..] else { panic!("{} containers", self.containers.len()) };
        container
    }

    pub(crate) fn grace_period(&self) -> Duration {
        Duration::from_secs(self.termination_grace_period_seconds)
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Container {
    pub(crate) image: String,
    env: Vec<Variable>,
    pub(crate) ports: Vec<Port>,
    pub(crate) readiness_probe: Probe,
    pub(crate) liveness_probe: Probe,
    pub(crate) volume_mounts: Vec<Mount>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Variable {
    name: String,
    value: Option<String>,
    value_from: Option<ValueFrom>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ValueFrom {
    field_ref: Option<FieldRef>,
    secret_key_ref: Option<SecretKeyRef>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct SecretKeyRef {
    pub(crate) name: String,
    pub(crate) key: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct FieldRef {
    field_path: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Probe {
    pub(crate) http_get: HttpGet,
}

#[derive(Debug, Deserialize)]
pub(crate) struct HttpGet {
    pub(crate) path: String,
    port: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Mount {
    pub(crate) name: String,
    pub(crate) mount_path: String,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Volume {
    pub(crate) name: String,
    pub(crate) secret: Secret,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Secret {
    pub(crate) secret_name: String,
    pub(crate) default_mode: u32,
}

impl Container {
    /// The number of the port that a probe names.
    pub(crate) fn port_of(&self, probe: &Probe) -> u16 {
        let name = &probe.http_get.port;
        self.ports.iter().find(|port| port.name == *name).unwrap_or_else(|| panic!("no port is called {name}")).port
    }

    /// Returns the secret that has the URL of the store.
    pub(crate) fn store_secret(&self) -> Option<&SecretKeyRef> {
        self.env.iter().find(|variable| variable.name == STORE)?.value_from.as_ref()?.secret_key_ref.as_ref()
    }

    /// Returns the environment of a container in a pod with this name, address and template revision, whose volumes are below this folder.
    pub(crate) fn environment(&self, pod: &str, addr: &str, revision: u8, volumes: &Path) -> Names {
        let mut known = Names::new();
        for Variable { name, value, value_from } in &self.env {
            let value = match (value, value_from) {
                (Some(value), None) => expand(value, &known),
                // The pods share one machine here, and their network has no PostgreSQL.
                (None, Some(ValueFrom { secret_key_ref: Some(_), .. })) if name == STORE => {
                    format!("sqlite:{}", volumes.join("jobs.db").display())
                }
                (None, Some(ValueFrom { field_ref: Some(field), .. })) => match &*field.field_path {
                    "metadata.name" => pod.to_owned(),
                    "status.podIP" => addr.to_owned(),
                    "metadata.labels['pod-template-hash']" | "metadata.labels['controller-revision-hash']" => {
                        format!("5d4f{revision}")
                    }
                    other => panic!("{name}: this test does not know {other}"),
                },
                _ => panic!("{name} does not have exactly one value"),
            };
            known.insert(name.clone(), value);
        }
        for Mount { name, mount_path } in &self.volume_mounts {
            for value in known.values_mut().filter(|value| value.starts_with(&format!("{mount_path}/"))) {
                *value = format!("{}{}", volumes.join(name).display(), &value[mount_path.len()..]);
            }
        }
        known
    }
}

/// Expands `$(NAME)` from the earlier variables. Kubernetes leaves unknown names as they are, which is always a mistake here.
fn expand(value: &str, known: &Names) -> String {
    let expanded =
        known.iter().fold(value.to_owned(), |text, (name, value)| text.replace(&format!("$({name})"), value));
    assert!(!expanded.contains("$("), "{value} names a variable that is not defined before it");
    expanded
}
