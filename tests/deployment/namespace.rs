//! A private network with its own DNS server, for one test.
//!
//! A child process enters new namespaces and creates the network there, so the machine's network is not touched. However the test ends, the
//! kernel kills every process that it started.

use std::fs;
use std::future::Future;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::geteuid;

/// The environment variable that marks a process as inside the namespaces, and names the test's folder.
const FOLDER: &str = "STAGE";

/// The timeout of a test, far more than it takes.
const STORY_MAX: Duration = Duration::from_mins(4);

/// On a loopback device, every address of the subnet is local.
const SETUP: &str = "mount --bind \"$STAGE/resolv.conf\" /etc/resolv.conf \
    && if [ -e /etc/nsswitch.conf ]; then mount --bind \"$STAGE/nsswitch.conf\" /etc/nsswitch.conf; fi \
    && ip link set lo up && ip addr add 10.42.0.1/16 dev lo && exec \"$@\"";

/// As in a pod: a short name is looked up in the namespace of the pod.
const RESOLVER: &str = "nameserver 127.0.0.1\nsearch default.svc.cluster.local\noptions ndots:5 timeout:1\n";

/// Runs a test in its own namespaces, if the machine allows that. `test` is the full name of the calling test, which is run again inside.
pub(crate) fn run<S: Future<Output = ()>>(test: &str, story: impl FnOnce(PathBuf) -> S) {
    #[allow(clippy::disallowed_methods, reason = "the test harness allows no other way to pass parameters")]
    if let Ok(folder) = std::env::var(FOLDER) {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let played = runtime.block_on(async { tokio::time::timeout(STORY_MAX, story(folder.into())).await });
        return played.expect("the test ends in time");
    }
    let folder = std::env::temp_dir().join(format!("haulout-{}-{}", std::process::id(), test.replace(':', "-")));
    fs::create_dir_all(&folder).expect("a folder");
    fs::write(folder.join("resolv.conf"), RESOLVER).expect("it can be written");
    fs::write(folder.join("nsswitch.conf"), "hosts: files dns\n").expect("it can be written");
    let probe = enter(&folder).arg("true").output();
    match probe {
        Ok(probe) if probe.status.success() => {
            perform(&folder, test);
        }
        Ok(probe) => {
            println!("skipped: can't create a network namespace: {}", String::from_utf8_lossy(&probe.stderr).trim())
        }
        Err(error) => println!("skipped: can't create a network namespace: {error}"),
    }
    // The logs of a failed test are kept.
    fs::remove_dir_all(&folder).expect("it can be removed");
}

/// Runs the test again inside the namespaces, and forwards its output.
fn perform(folder: &Path, test: &str) {
    let executable = std::env::current_exe().expect("this executable");
    let mut inside = enter(folder);
    inside.arg(executable).args(["--exact", test, "--nocapture", "--test-threads=1"]).stdout(Stdio::piped());
    let mut inside = inside.spawn().expect("the probe of the same command succeeded");
    let output = BufReader::new(inside.stdout.take().expect("it is piped"));
    for line in output.lines().map_while(Result::ok) {
        println!("{line}");
    }
    let status = inside.wait().expect("it can be waited for");
    assert!(status.success(), "{status}; the logs of the pods are in {}", folder.display());
}

/// Returns a command that runs inside new namespaces.
fn enter(folder: &Path) -> Command {
    // However this process ends, `unshare` ends with it, and everything else with `unshare`.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "unshare"]);
    // Other users become root in a user namespace, if the kernel allows that.
    command.args((!geteuid().is_root()).then_some(["--user", "--map-root-user"]).into_iter().flatten());
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "sh", "-c", SETUP, "sh"]);
    command.env(FOLDER, folder).stdin(Stdio::null());
    command
}
