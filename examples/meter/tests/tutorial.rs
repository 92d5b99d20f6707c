//! docs/production.md shows this package, and the service behaves as that page says.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

#[test]
fn the_page_shows_every_file_whole() {
    let page = include_str!("../../../docs/production.md");
    let blocks = Vec::from_iter(page.split("```rust,ignore\n").skip(1).flat_map(|rest| rest.split("```").next()));
    assert_eq!(
        blocks,
        [include_str!("../src/usage.rs"), include_str!("../src/web.rs"), include_str!("../src/main.rs")]
    );
}

struct Process(Child, String);

impl Process {
    fn start(folder: &Path, version: &str) -> Process {
        let mut command = Command::new(env!("CARGO_BIN_EXE_meter"));
        command
            .current_dir(folder)
            .env("HAULOUT_STORE", "sqlite:meter.db")
            .env("PORT", "0")
            .env("SERVICE_VERSION", version);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        let addr = lines.find_map(|line| Some(line.split_once(" serves ")?.1.to_owned())).expect("it starts");
        std::thread::spawn(move || for _line in lines {});
        Process(child, addr)
    }

    /// Returns the status and the body. As the page advises, it repeats a request after a 503.
    fn send(&self, request: &str, body: &str) -> String {
        let attempt = |_| {
            let (mut stream, mut response) = (TcpStream::connect(&self.1).unwrap(), String::new());
            write!(
                stream,
                "{request} HTTP/1.0\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
            stream.read_to_string(&mut response).unwrap();
            format!("{} {}", &response[9..12], response.split_once("\r\n\r\n").unwrap().1)
        };
        (0..60).map(attempt).find(|response| !response.starts_with("503")).expect("it becomes available")
    }

    #[cfg(unix)]
    fn stop(mut self) {
        use rustix::process::{Pid, Signal, kill_process};
        kill_process(Pid::from_child(&self.0), Signal::TERM).unwrap();
        assert!(self.0.wait().unwrap().success());
    }

    /// Without unsafe code, one process on Windows can only kill another.
    #[cfg(not(unix))]
    fn stop(self) {}
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = (self.0.kill(), self.0.wait());
    }
}

#[test]
fn three_replicas_count_once_through_a_deploy_and_a_kill() {
    let folder = std::env::temp_dir().join(format!("haulout-meter-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let [first, second, third] = ["1"; 3].map(|version| Process::start(&folder, version));
    assert_eq!([first.send("GET /ready", ""), second.send("GET /live", "")], ["200 "; 2]);
    let add = |process: &Process, key: &str| process.send(&format!("PUT /usage/alice/{key}"), r#"{"units": 5}"#);
    assert_eq!([add(&first, "a"), add(&second, "a"), add(&third, "b")], ["200 5", "200 5", "200 10"]);

    // The deploy comes before the kill. Right after the loss of an old replica, even the first new one has to prove its version.
    let new = Process::start(&folder, "2");
    assert_eq!(new.send("GET /ready", ""), "200 ");
    second.stop();
    assert_eq!(new.send("GET /usage/alice", ""), "200 10");

    drop(first);
    assert_eq!([add(&new, "a"), add(&third, "c")], ["200 5", "200 15"]);

    // The job may have been on the killed process, and then goes on when its lease has expired.
    let is_charged = |_: &u32| {
        std::thread::sleep(std::time::Duration::from_millis(100));
        third.send("GET /usage/dave", "") != "200 0"
    };
    assert!((0..600).find(is_charged).is_some(), "the periodic job has not run within a minute");

    // The keys of callers and of the job are apart, or one of these requests would conflict with a fee.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    for second in now - 70..=now {
        let response = third.send(&format!("PUT /usage/dave/fee-{second}"), r#"{"units": 5}"#);
        assert!(response.starts_with("200"), "{response}");
    }
    drop((new, third));
    std::fs::remove_dir_all(folder).unwrap();
}
