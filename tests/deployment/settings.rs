//! The settings in `docs/deploy/` are consistent with the library, the example, each other and the documentation.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use haulout::{Config, Security, Shutdown};
use serde_json::Value;

use crate::manifests::{Kind, Manifests, Names, text};
use crate::yaml;

const DEPLOYMENT: &str = "docs/deploy/deployment.yaml";
const STATEFUL_SET: &str = "docs/deploy/statefulset.yaml";

/// How long a node takes to exit after its last child has stopped: for its connections, and for user code that blocks.
const EXIT_TIME: Duration = Duration::from_secs(3);

/// The environment variable that makes a process print its configuration as JSON, with this name as a prefix.
const SHOW: &str = "SHOW_CONFIGURATION";

/// Not a test: prints the configuration that the library reads from the environment.
#[test]
fn a_configuration_is_shown() {
    #[allow(clippy::disallowed_methods, reason = "the test harness allows no other way to pass parameters")]
    if std::env::var(SHOW).is_err() {
        return;
    }
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let config = Config::from_env().expect("every value is accepted");
    config.check().expect("they fit together");
    println!("{SHOW}{}", serde_json::to_string(&config).expect("it can be written"));
}

/// Returns the configuration of a service with this environment. A warning about an unknown variable fails the test.
#[track_caller]
fn configuration(environment: &Names) -> Config {
    let mut process = Command::new(std::env::current_exe().expect("this executable"));
    process.args(["--exact", "settings::a_configuration_is_shown", "--nocapture", "--test-threads=1"]);
    let output = process.env_clear().envs(environment).env(SHOW, "").output().expect("a process starts");
    let [said, logged] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success() && !logged.contains("WARN"), "{environment:?}: {said}{logged}");
    let shown = said.lines().find_map(|line| line.split_once(SHOW)).expect("it is shown").1;
    serde_json::from_str(shown).expect("it can be read back")
}

/// Asserts that the grace period is long enough for a node to leave.
#[track_caller]
fn assert_enough(grace_period: Duration, config: &Config) {
    let Shutdown::Timeout(stopping) = Shutdown::default() else { panic!("the default shutdown policy has changed") };
    let needed = config.leave_timeout + stopping + EXIT_TIME;
    assert!(grace_period > needed, "{grace_period:?} is not longer than {needed:?}");
}

#[track_caller]
fn assert_keyring(config: &Config, expected: &str) {
    let Security::Keyring { keys, file: Some(file), .. } = &config.security else {
        panic!("{config:?} has no key file")
    };
    assert!(keys.is_empty());
    assert_eq!(file, Path::new(expected));
}

/// Returns the minimum number of members that the example waits for.
fn members_min() -> usize {
    let example = text("examples/jobs.rs");
    let (_, rest) = example.split_once(".members_min(").expect("it waits for some");
    rest.split_once(')').expect("it is a call").0.parse().expect("it is a number")
}

/// Goal: the manifests give pods that find each other, read their keys, and are not killed while they leave. Method: names, ports, paths
/// and timeouts are compared with each other, with the configuration that the library reads, and with the example.
#[test]
fn the_manifests_fit_the_library_and_each_other() {
    for file in [DEPLOYMENT, STATEFUL_SET] {
        let Manifests { service, budget, workload } = Manifests::with(file);
        let spec = &workload.spec;
        let pod = &workload.spec.template.spec;
        let labels = &spec.template.metadata.labels;
        let container = pod.container();
        for selector in [&service.spec.selector, &budget.spec.selector.match_labels, &spec.selector.match_labels] {
            assert_eq!(selector, labels, "{file}");
        }

        let config = configuration(&container.environment("jobs-0", "10.42.0.7", 1, Path::new("/volumes")));
        assert_eq!(config.name.as_deref(), Some("jobs-0"));
        assert!(config.bind.ip().is_unspecified(), "kubectl port-forward dials 127.0.0.1");
        let port = config.bind.port();
        assert_eq!(config.advertise, Some(([10, 42, 0, 7], port).into()));
        assert_eq!(config.seeds, [format!("{}:{port}", service.metadata.name)]);
        assert!(service.spec.cluster_ip == "None" && service.spec.publish_not_ready_addresses);
        for ports in [&service.spec.ports, &container.ports] {
            let protocols: BTreeSet<&str> =
                ports.iter().filter(|open| open.port == port).map(|open| &*open.protocol).collect();
            assert_eq!(protocols, ["TCP", "UDP"].into(), "{file}");
        }

        assert_enough(pod.grace_period(), &config);
        // Kubernetes would wait forever for a secret with another name.
        let [volume] = &pod.volumes[..] else { panic!("{:?}", pod.volumes) };
        assert_eq!(volume.secret.default_mode & 0o007, 0, "others can read the keys");
        assert_keyring(&config, &format!("/volumes/{}/keys", volume.name));
        let page = text("docs/kubernetes.md");
        assert!(page.contains(&format!("create secret generic {} --from-file=keys=", volume.secret.secret_name)));
        let store = container.store_secret().expect("the pods have a store");
        assert!(page.contains(&format!("create secret generic {} --from-literal={}=", store.name, store.key)));
        assert!(page.contains(&format!("-t {} .", container.image)));

        let members_min = members_min();
        assert!(members_min > spec.replicas / 2 && members_min <= spec.replicas, "{members_min} of {}", spec.replicas);
        assert_eq!(budget.spec.max_unavailable, 1);
        match workload.kind {
            Kind::Deployment => {
                let expected = serde_json::json!({"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}});
                assert_eq!(spec.strategy, Some(expected), "the test emulates another strategy");
            }
            Kind::StatefulSet => {
                assert_eq!(spec.service_name.as_ref(), Some(&service.metadata.name));
                assert_eq!(spec.pod_management_policy.as_deref(), Some("Parallel"));
            }
        }
    }
}

/// Goal: a pod is neither starved nor throttled, since either looks like a failure. Method: its resources are read.
#[test]
fn pods_have_requests_and_no_cpu_limit() {
    for file in [DEPLOYMENT, STATEFUL_SET] {
        let documents = yaml::documents(&text(file));
        let resources = &documents[0]["spec"]["template"]["spec"]["containers"][0]["resources"];
        assert!(resources["requests"]["cpu"].is_string() && resources["requests"]["memory"].is_string(), "{file}");
        assert!(resources["limits"]["cpu"].is_null(), "{file}");
    }
}

/// Goal: the containers of Docker Compose fit the library too. Method: as for the manifests; the secret is where Compose puts it.
#[test]
fn the_compose_file_fits_the_library() {
    let documents = yaml::documents(&text("docs/deploy/compose.yaml"));
    let service = &documents[0]["services"]["jobs"];
    let config = configuration(&yaml::read(&service["environment"]));
    assert_eq!(config.seeds, [format!("jobs:{}", config.bind.port())]);
    assert!(config.bind.ip().is_unspecified(), "a container does not know its address in advance");
    let grace_period = service["stop_grace_period"].as_str().expect("a duration");
    assert_enough(humantime::parse_duration(grace_period).expect("a duration"), &config);
    let secret = service["secrets"][0]["source"].as_str().expect("a name");
    assert_keyring(&config, &format!("/run/secrets/{secret}"));
    assert_eq!(documents[0]["secrets"][secret]["environment"], Value::from("JOBS_KEYS"));
    let owner = service["secrets"][0]["uid"].as_str().expect("a user");
    assert!(
        owner != "0" && text("docs/deploy/Dockerfile").contains(&format!("\nUSER {owner}\n")),
        "it can't read the key"
    );
    let replicas = service["deploy"]["replicas"].as_u64().expect("a number");
    assert!(replicas >= members_min() as u64, "they would wait for ever");
    let dockerfile = service["build"]["dockerfile"].as_str().expect("a path");
    assert!(text(dockerfile).contains("--features postgres --example jobs"), "{dockerfile} builds something else");
    // The image names its database after the user.
    let database = &documents[0]["services"]["db"]["environment"];
    let [user, password] = ["POSTGRES_USER", "POSTGRES_PASSWORD"].map(|name| database[name].as_str().expect("text"));
    assert_eq!(service["environment"]["HAULOUT_STORE"], format!("postgres://{user}:{password}@db/{user}"));
}

/// Goal: the same for systemd. Method: as above; `%H` stands for a host, and `ExecStart` has the folder of the credentials.
#[test]
fn the_unit_fits_the_library() {
    let unit = text("docs/deploy/jobs.service");
    let all = |name: &str| -> Vec<&str> {
        unit.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('=')).collect()
    };
    assert!(!unit.contains("%d"), "it needs systemd 251");
    let passed = all("ExecStart")[0].strip_prefix("/usr/bin/env ").expect("it sets variables").split(' ');
    let passed = passed.filter(|word| word.contains('='));
    let variables = all("Environment").into_iter().chain(passed).map(|variable| {
        let (name, value) = variable.split_once('=').expect("a variable has a value");
        (name.to_owned(), value.replace("%H", "host-1").replace("${CREDENTIALS_DIRECTORY}", "/credentials"))
    });
    let config = configuration(&variables.collect());
    assert_eq!(config.name.as_deref(), Some("host-1"));
    assert!(config.seeds.iter().all(|seed| seed.ends_with(&format!(":{}", config.bind.port()))), "{:?}", config.seeds);
    assert_enough(humantime::parse_duration(all("TimeoutStopSec")[0]).expect("a duration"), &config);
    assert_eq!((all("Restart"), all("StartLimitIntervalSec")), (vec!["always"], vec!["0"]), "systemd would give up");
    assert!(humantime::parse_duration(all("RestartSec")[0]).expect("a duration") >= Duration::from_secs(1));
    let open_files: usize = all("LimitNOFILE")[0].parse().expect("a number");
    assert!(open_files > 4 * config.limits.streams_max, "the node may use half of them");
    let page = text("docs/systemd-and-compose.md");
    assert!(page.lines().any(|line| line.contains("HAULOUT_STORE=") && line.ends_with(all("EnvironmentFile")[0])));
    let (credential, _) = all("LoadCredential")[0].split_once(':').expect("it has a path");
    assert_keyring(&config, &format!("/credentials/{credential}"));
}

/// Goal: the example exits with an error when its node is gone, so that it is restarted. Method: the node goes, and no signal comes.
#[tokio::test]
async fn the_example_fails_when_its_node_is_gone() {
    let node = haulout::Node::builder(Config::default()).start().await.expect("it starts");
    let running =
        tokio::time::timeout(Duration::from_mins(1), crate::jobs::run_until(std::future::pending::<()>(), &node));
    let (ended, left) = tokio::join!(running, node.leave());
    assert_eq!(
        (ended.expect("it ends").expect_err("it fails").to_string(), left),
        ("the node has died".into(), Ok(()))
    );
}

/// Goal: the documentation matches the files. Method: each `setting: value` must be in a manifest, and each variable in one of the files.
#[test]
fn the_pages_show_what_is_in_the_files() {
    let manifests = [DEPLOYMENT, STATEFUL_SET, "docs/deploy/service.yaml"].map(text).concat();
    let files = [manifests.clone(), text("docs/deploy/compose.yaml"), text("docs/deploy/jobs.service")].concat();
    let pages = ["docs/kubernetes.md", "docs/systemd-and-compose.md"].map(text).concat();
    let mut found = 0;
    for span in pages.lines().filter(|line| line.starts_with('|')).flat_map(|line| line.split('`').skip(1).step_by(2)) {
        let is_setting = span.split_once(": ").is_some_and(|(name, _)| name.chars().all(char::is_alphanumeric));
        if is_setting || span.starts_with("HAULOUT_") {
            let source = if is_setting { &manifests } else { &files };
            assert!(source.contains(span), "no file has: {span}");
            found += 1;
        }
    }
    assert!(found > 10, "only {found} settings were recognised");
}
