//! The processes that handle the jobs of either system, and what they have measured.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use haulout::BoxError;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::{Instant, timeout};

/// The limit of every wait.
const TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum System {
    Haulout,
    Graphile,
}

/// A process that answers the commands which `worker.rs` lists. It is killed when this is dropped.
pub(crate) struct Process {
    child: Child,
    commands: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Process {
    pub(crate) fn spawn(system: System, peer: &Path, url: &str) -> Result<Process, BoxError> {
        let mut command;
        if system == System::Haulout {
            command = Command::new(std::env::current_exe()?);
            command.arg("--worker");
        } else {
            command = Command::new("node");
            command.arg(peer);
        }
        let mut child = command.arg(url).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let commands = child.stdin.take().ok_or("the process has no input")?;
        let answers = BufReader::new(child.stdout.take().ok_or("the process has no output")?).lines();
        Ok(Process { child, commands, answers })
    }

    pub(crate) async fn ask(&mut self, command: &str) -> Result<String, BoxError> {
        self.commands.write_all(format!("{command}\n").as_bytes()).await?;
        let answer = timeout(TIMEOUT, self.answers.next_line()).await??;
        Ok(answer.ok_or("the process has ended")?)
    }
}

/// Returns the fields of `/proc/PID/stat` that follow the name, or `None` if the process has ended.
pub(crate) fn stat_fields(pid: &str) -> Option<Vec<u64>> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, fields) = stat.rsplit_once(") ")?;
    Some(fields.split(' ').map(|field| field.parse().unwrap_or(0)).collect())
}

/// Converts clock ticks of `/proc`, of which Linux reports 100 a second.
pub(crate) fn from_ticks(ticks: &[u64]) -> Duration {
    Duration::from_millis(ticks.iter().sum::<u64>() * 10)
}

/// Returns the CPU time that these processes have used.
pub(crate) fn cpu_time(processes: &[Process]) -> Duration {
    let stats = processes.iter().filter_map(|process| stat_fields(&process.child.id()?.to_string()));
    stats.map(|fields| from_ticks(&fields[11..13])).sum()
}

/// Waits until the processes have handled this many jobs together. More than that is an error.
pub(crate) async fn await_handled(processes: &mut [Process], count: u64) -> Result<(), BoxError> {
    let began = Instant::now();
    loop {
        let mut handled = 0;
        for process in &mut *processes {
            handled += process.ask("handled").await?.parse::<u64>()?;
        }
        if handled == count {
            return Ok(());
        }
        if handled > count || began.elapsed() > TIMEOUT {
            return Err(format!("{handled} jobs were handled instead of {count}").into());
        }
    }
}

/// The delays that some processes have recorded, in ascending order.
pub(crate) struct Delays(Vec<Duration>);

impl Delays {
    /// Takes the delays of one sort from the processes.
    pub(crate) async fn take(processes: &mut [Process], what: &str) -> Result<Delays, BoxError> {
        let mut delays = Vec::new();
        for process in processes {
            for micros in process.ask(&format!("delays {what}")).await?.split_whitespace() {
                delays.push(Duration::from_micros(micros.parse::<i64>()?.max(0).unsigned_abs()));
            }
        }
        delays.sort_unstable();
        Ok(Delays(delays))
    }

    /// Returns the median and the 99th percentile in milliseconds, as the text of one cell.
    pub(crate) fn summary(&self) -> String {
        let millis =
            |percent: usize| self.0.get(self.0.len() * percent / 100).map_or(f64::NAN, |at| at.as_secs_f64() * 1e3);
        format!("{:.1}; {:.1}", millis(50), millis(99))
    }
}
