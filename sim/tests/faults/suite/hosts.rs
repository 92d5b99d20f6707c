//! Hosts with their own addresses: network namespaces connected by a bridge.
//!
//! The suite first enters its own network, mount and PID namespaces and creates everything there. It neither touches nor sees the machine's
//! network, and names can't collide. However the suite ends, even by SIGKILL, the kernel removes all its processes, hosts and filters.

use std::ffi::{OsStr, OsString};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Command as StdCommand, Stdio};

use haulout::BoxError;
use rustix::process::geteuid;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Creates namespaces that end with their first process. `OWN_RUN` keeps `ip netns` from leaving names on the machine.
const UNSHARE: &[&str] = &["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
const OWN_RUN: &str = "mount -t tmpfs none /run && exec \"$@\"";

/// A script that checks whether the machine supports the links and filters that hosts need.
const PROBE: &str = "ip netns add probe && ip link add probe-br type bridge \
    && ip link add probe-veth type veth peer name eth0 netns probe && ip netns exec probe iptables -A INPUT -p udp \
    -m statistic --mode random --probability 0.1 -j DROP && ip netns exec probe iptables -A INPUT -j NFQUEUE --queue-bypass";

const PORT: u16 = 7946;

/// Returns a command that runs this executable with these arguments in new namespaces.
///
/// # Errors
///
/// Fails if a permission or a tool is missing.
pub(crate) fn enter(args: &[OsString]) -> Result<StdCommand, String> {
    let probed = unshare().args(["sh", "-c", PROBE]).stdin(Stdio::null()).output();
    let probed = probed.map_err(|error| format!("unshare can't be started: {error}"))?;
    if !probed.status.success() {
        let said = String::from_utf8_lossy(&probed.stderr);
        return Err(format!("network namespaces can't be made or filtered here: {}", said.trim().replace('\n', "; ")));
    }
    let executable = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = unshare();
    command.arg(executable).args(args);
    Ok(command)
}

fn unshare() -> StdCommand {
    // However this process ends, `unshare` ends with it, and everything else with `unshare`.
    let mut command = StdCommand::new("setpriv");
    command.args(["--pdeathsig", "KILL", "unshare"]);
    // Other users become root in a user namespace, if the kernel allows that.
    command.args((!geteuid().is_root()).then_some(["--user", "--map-root-user"]).into_iter().flatten());
    command.args(UNSHARE).args(["sh", "-c", OWN_RUN, "sh"]);
    command
}

/// The hosts of one cluster.
#[derive(Debug)]
pub(crate) struct Bridge {
    /// The third byte of all its addresses, which is also part of its names.
    number: u8,
}

/// One host.
#[derive(Clone, Debug)]
pub(crate) struct Host {
    /// The name of its namespace.
    netns: String,
    /// The bridge end of its veth pair.
    port: String,
    pub(crate) addr: Ipv4Addr,
}

impl Bridge {
    /// A bridge without hosts.
    pub(crate) async fn new(number: u8) -> Result<Bridge, BoxError> {
        ip(&[], &format!("link add br{number} type bridge\nlink set br{number} up\n")).await?;
        Ok(Bridge { number })
    }

    /// Connects another host, with the address of this number.
    pub(crate) async fn connect(&self, host: u8) -> Result<Host, BoxError> {
        let number = self.number;
        let netns = format!("host{number}-{host}");
        let port = format!("port{number}-{host}");
        let host = Host { addr: Ipv4Addr::new(10, 0, number, host), netns, port };
        let Host { netns, port, .. } = &host;
        let cable = format!(
            "netns add {netns}\nlink add {port} type veth peer name eth0 netns {netns}\n\
             link set {port} master br{number}\nlink set {port} up\n"
        );
        ip(&[], &cable).await?;
        host.ip(&format!("link set lo up\nlink set eth0 up\naddr add {}/24 dev eth0\n", host.addr)).await?;
        Ok(host)
    }
}

impl Host {
    /// Where its node listens.
    pub(crate) fn socket_addr(&self) -> SocketAddr {
        (self.addr, PORT).into()
    }

    /// Returns a command that runs on this host. The spawned process executes the program directly.
    pub(crate) fn command(&self, program: &OsStr) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.netns]).arg(program);
        command
    }

    /// Returns the path of its network namespace.
    pub(crate) fn netns_path(&self) -> String {
        format!("/run/netns/{}", self.netns)
    }

    /// Disconnects the host from the bridge, or reconnects it.
    pub(crate) async fn plug(&self, plugged: bool) -> Result<(), BoxError> {
        let Host { port, .. } = self;
        ip(&[], &format!("link set {port} {}\n", if plugged { "up" } else { "down" })).await
    }

    /// Replaces its address.
    pub(crate) async fn readdress(&mut self) -> Result<(), BoxError> {
        let [a, b, c, host] = self.addr.octets();
        let new = Ipv4Addr::new(a, b, c, host ^ 128);
        self.ip(&format!("addr del {}/24 dev eth0\naddr add {new}/24 dev eth0\n", self.addr)).await?;
        self.addr = new;
        Ok(())
    }

    /// Replaces its input filter with these rules.
    pub(crate) async fn filter(&self, rules: &str) -> Result<(), BoxError> {
        let text = format!("*filter\n:INPUT ACCEPT [0:0]\n{rules}COMMIT\n");
        feed(self.command("iptables-restore".as_ref()), &text).await
    }

    async fn ip(&self, batch: &str) -> Result<(), BoxError> {
        ip(&["-n", &self.netns], batch).await
    }
}

async fn ip(options: &[&str], batch: &str) -> Result<(), BoxError> {
    let mut command = Command::new("ip");
    command.args(options).args(["-batch", "-"]);
    feed(command, batch).await
}

/// Runs a command with `text` on its stdin.
async fn feed(mut command: Command, text: &str) -> Result<(), BoxError> {
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn()?;
    let mut stdin = child.stdin.take().ok_or("it has no stdin")?;
    stdin.write_all(text.as_bytes()).await?;
    drop(stdin);
    let output = child.wait_with_output().await?;
    match output.status.success() {
        true => Ok(()),
        false => Err(format!("{}, asked for:\n{text}", String::from_utf8_lossy(&output.stderr).trim()).into()),
    }
}
