//! Real processes, what they print, and waiting for conditions.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

pub const SERVICE: &str = env!("CARGO_BIN_EXE_consumers");

/// Longer than the first two trials of a quarantined child.
const DEADLINE: Duration = Duration::from_mins(3);

/// Waits until `check` returns a value.
#[track_caller]
pub fn until<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    while began.elapsed() < DEADLINE {
        if let Some(found) = check() {
            println!("after {:.1?}: {what}", began.elapsed());
            return found;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    panic!("not within {DEADLINE:?}: {what}");
}

/// The lines that processes have printed.
pub type Lines = Arc<Mutex<Vec<String>>>;

/// A process that gets `ending` when it is dropped.
pub struct Process {
    child: Child,
    ending: Signal,
}

impl Process {
    pub fn start(command: &mut Command, ending: Signal, lines: &Lines) -> Process {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let output = BufReader::new(child.stdout.take().unwrap());
        let lines = lines.clone();
        std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                lines.lock().unwrap().push(line);
            }
        });
        Process { child, ending }
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub fn end(&mut self, signal: Signal) -> ExitStatus {
        self.signal(signal);
        until("a process has ended", || self.child.try_wait().unwrap())
    }

    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if !self.has_ended() {
            self.signal(self.ending);
            _ = self.child.wait();
        }
    }
}

/// Whether a probe is answered with 200.
pub fn probe(addr: SocketAddr, path: &str) -> bool {
    let Ok(mut stream) = TcpStream::connect(addr) else { return false };
    let mut response = String::new();
    _ = write!(stream, "GET {path} HTTP/1.0\r\n\r\n");
    _ = stream.read_to_string(&mut response);
    response.starts_with("HTTP/1.0 200")
}

/// Runs the program `haulout`, which `.ci/run consumers` builds beside the service, and returns its output without line breaks.
pub fn haulout(seeds: &[SocketAddr], arguments: &str) -> String {
    let program = Path::new(SERVICE).with_file_name("haulout");
    let seeds = Vec::from_iter(seeds.iter().map(ToString::to_string)).join(",");
    let output = Command::new(program).env("HAULOUT_SEEDS", seeds).args(arguments.split(' ')).output();
    let output = output.expect("`cargo build -p haulout-cli` has built the program");
    Vec::from_iter(String::from_utf8_lossy(&output.stdout).split_whitespace()).join(" ")
}
