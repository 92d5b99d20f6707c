//! A network of its own, with a name service of its own, for one story.
//!
//! It is made inside namespaces that a child process enters first, so nothing of the machine's network is touched, and however the
//! story ends, the kernel takes away every process that it started.

use std::fs;
use std::future::Future;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::geteuid;

/// Tells a process that it is inside, and the folder of its story.
const FOLDER: &str = "STAGE";

/// Far more than a story takes.
const STORY_MAX: Duration = Duration::from_secs(240);

/// On a loopback device every address of a network is the machine's own.
const SETUP: &str = "mount --bind \"$STAGE/resolv.conf\" /etc/resolv.conf \
    && if [ -e /etc/nsswitch.conf ]; then mount --bind \"$STAGE/nsswitch.conf\" /etc/nsswitch.conf; fi \
    && ip link set lo up && ip addr add 10.42.0.1/16 dev lo && exec \"$@\"";

/// As in a pod: a short name is looked up in the namespace of the pod.
const RESOLVER: &str = "nameserver 127.0.0.1\nsearch default.svc.cluster.local\noptions ndots:5 timeout:1\n";

/// Plays a story on a stage of its own, if this machine allows that. `test` is the full name of the calling test, which is started
/// again inside.
pub(crate) fn play<S: Future<Output = ()>>(test: &str, story: impl FnOnce(PathBuf) -> S) {
    #[allow(clippy::disallowed_methods, reason = "the harness leaves no other way to tell the process where it is")]
    if let Ok(folder) = std::env::var(FOLDER) {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let played = runtime.block_on(async { tokio::time::timeout(STORY_MAX, story(folder.into())).await });
        return played.expect("the story has an end");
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
        Ok(probe) => println!("skipped: no network of its own here: {}", String::from_utf8_lossy(&probe.stderr).trim()),
        Err(error) => println!("skipped: no network of its own here: {error}"),
    }
    // Logs are kept of a story that failed.
    fs::remove_dir_all(&folder).expect("it can be removed");
}

/// Starts the test again inside, and passes on what it prints.
fn perform(folder: &Path, test: &str) {
    let executable = std::env::current_exe().expect("this executable");
    let mut inside = enter(folder);
    inside.arg(executable).args(["--exact", test, "--nocapture", "--test-threads=1"]).stdout(Stdio::piped());
    let mut inside = inside.spawn().expect("it was possible before");
    let output = BufReader::new(inside.stdout.take().expect("it is piped"));
    output.lines().map_while(Result::ok).for_each(|line| println!("{line}"));
    let status = inside.wait().expect("it can be waited for");
    assert!(status.success(), "{status}; what the pods wrote is in {}", folder.display());
}

/// A command that is run inside.
fn enter(folder: &Path) -> Command {
    // However this process ends, it takes `unshare` with it, and that the rest.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "unshare"]);
    // Whoever is not root is root in a namespace of users, where the kernel allows that.
    command.args((!geteuid().is_root()).then_some(["--user", "--map-root-user"]).into_iter().flatten());
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "sh", "-c", SETUP, "sh"]);
    command.env(FOLDER, folder).stdin(Stdio::null());
    command
}
