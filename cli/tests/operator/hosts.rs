//! Two hosts, which are network namespaces with a link between them and to nowhere else. They share PostgreSQL through its Unix socket.

use std::ffi::OsStr;
use std::process::Stdio;

use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};

pub(crate) struct Host {
    /// The process that keeps the namespace. It ends with its input.
    holder: Child,
    store: String,
}

impl Host {
    /// Returns the hosts 10.43.0.1 and 10.43.0.2 with a store in this schema, or `None` if the machine does not allow that.
    pub(crate) async fn pair(schema: &str) -> Option<[Host; 2]> {
        let (Some(a), Some(b)) = (Host::new(schema).await, Host::new(schema).await) else {
            println!("skipped: replicas on two hosts need ip, and root to create network namespaces");
            return None;
        };
        a.configure(&format!("ip link add eth0 type veth peer name eth0 netns {}", b.pid())).await;
        for (host, number) in [(&a, 1), (&b, 2)] {
            host.configure(&format!("ip addr add 10.43.0.{number}/24 dev eth0")).await;
            host.configure("ip link set eth0 up && ip route add default dev eth0").await;
        }
        Some([a, b])
    }

    async fn new(schema: &str) -> Option<Host> {
        let url = std::env::var_os("HAULOUT_TEST_POSTGRES").expect("run it with .ci/postgres");
        let folder = std::env::var_os("HAULOUT_TEST_POSTGRES_DIR").expect("run it with .ci/postgres");
        let socket = folder.to_string_lossy().replace('/', "%2F");
        let store = format!("{}?schema={schema}", url.to_string_lossy().replace("127.0.0.1", &socket));

        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "ip link set lo up && echo && exec cat"]);
        let mut holder = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().ok()?;
        holder.stdout.as_mut()?.read_u8().await.ok()?;
        Some(Host { holder, store })
    }

    fn pid(&self) -> String {
        self.holder.id().unwrap().to_string()
    }

    pub(crate) async fn configure(&self, line: &str) {
        assert!(self.command("sh").args(["-c", line]).status().await.unwrap().success(), "{line}");
    }

    /// Returns a command that runs on this host, with no setting but the store.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.pid()]).arg(program).kill_on_drop(true);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HAULOUT_STORE", &self.store);
        command
    }
}
