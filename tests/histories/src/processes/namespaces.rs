//! Isolates a run in network, mount and PID namespaces of its own.
//!
//! The run neither touches nor sees the machine's network. However it ends, even by SIGKILL, the kernel removes all its processes, hosts
//! and filters.

use std::process::{Command, Stdio};

use haulout::BoxError;
use rustix::process::{geteuid, getpid};

/// Creates namespaces that end with their first process.
const UNSHARE: [&str; 6] = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];

/// Keeps `ip netns` from leaving names on the machine. The shell stays the first process, and so reaps orphans.
const OWN_RUN: &str = "mount -t tmpfs none /run && \"$@\"; exit $?";

/// A script that checks whether the machine supports the links and filters that a run needs.
const PROBE: &str = "ip netns add probe && ip link add probe type veth peer name eth0 netns probe \
    && nft 'add table ip probe; add chain ip probe links { type filter hook forward priority 0; }'";

/// Checks whether a run is possible here.
///
/// # Errors
/// The permission or the tool that is missing.
pub(crate) fn probe_namespaces() -> Result<(), String> {
    // A user namespace would not do. It has only root, and PostgreSQL refuses to run as root.
    if !geteuid().is_root() {
        return Err("real processes in network namespaces need root".into());
    }
    let probed = unshare().args(["sh", "-c", PROBE]).output();
    let probed = probed.map_err(|error| format!("setpriv can't be started: {error}"))?;
    if probed.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&probed.stderr);
    Err(format!("network namespaces can't be made or filtered here: {}", said.trim().replace('\n', "; ")))
}

/// Returns a command that runs this program in new namespaces.
pub(crate) fn enter_namespaces() -> Result<Command, BoxError> {
    let mut command = unshare();
    command.arg(std::env::current_exe()?);
    Ok(command)
}

/// Fails unless the network is a new one, so that a run that is started by hand can't change the machine's network.
pub(super) fn check_isolated() -> Result<(), BoxError> {
    // Only in a new PID namespace does a process have such a low id.
    const PID_MAX: i32 = 10;
    let routes = std::fs::read_to_string("/proc/net/route")?;
    let has_only_heading = routes.lines().count() <= 1;
    if has_only_heading && getpid().as_raw_nonzero().get() <= PID_MAX {
        return Ok(());
    }
    Err("this is not a new namespace: use the subcommand `processes`".into())
}

fn unshare() -> Command {
    // However this process ends, `unshare` ends with it, and everything else with `unshare`.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "unshare"]);
    command.args(UNSHARE);
    command.args(["sh", "-c", OWN_RUN, "sh"]);
    command.stdin(Stdio::null());
    command
}
