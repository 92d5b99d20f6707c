//! The program `haulout-doctor`, and the parts of it that the program `haulout` shares. It is not part of the public interface.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line program")]

use std::fmt;
use std::fs;
use std::io::Write;
use std::process::ExitCode;

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::doctor::{self, Finding};
use crate::{Config, Key};

const USAGE: &str = "\
Checks whether the nodes of a haulout configuration can reach each other.

  haulout-doctor check --config FILE   checks the seeds, and the members that they report, from this host
  haulout-doctor serve --config FILE   stands in for this host's node: answers checks and checks the way back

FILE is the node's configuration in TOML, or a service's file that has it in a [haulout] table.
With `--env` instead of `--config FILE`, the HAULOUT_... variables are read.

If nodes are running, run `check` on each host to test the paths from that host. If none is running yet, run `serve` on one host
and `check` on the others to test both directions. Each check prints one line. Neither command joins the cluster.

Exit code: 0 all checks passed, 1 a check failed, 2 nothing could be checked (command line, configuration, keys, port).";

const FAILED: u8 = 1;
const UNUSABLE: u8 = 2;

/// Runs the program with these arguments.
pub fn main(arguments: &[String]) -> ExitCode {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (command, file) = match arguments[..] {
        [command @ ("check" | "serve"), "--config", file] => (command, Some(file)),
        [command @ ("check" | "serve"), "--env"] => (command, None),
        ["--help" | "-h"] => {
            println!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(UNUSABLE);
        }
    };

    // A closed pipe is no reason to panic.
    let print = |finding: &Finding| {
        let _ = writeln!(std::io::stdout(), "{finding}");
    };
    match load(file, |line| eprintln!("{line}")).and_then(|config| run(command, config, print)) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::from(FAILED),
        Err(why) => {
            eprintln!("haulout-doctor: {why}");
            ExitCode::from(UNUSABLE)
        }
    }
}

/// Parses the table `[haulout]` of a service's file, or else the whole file.
fn parse(text: &str) -> Result<Config, toml::de::Error> {
    #[derive(serde::Deserialize)]
    struct Service {
        haulout: Option<Config>,
    }
    let service: Service = toml::from_str(text)?;
    match service.haulout {
        Some(config) => Ok(config),
        None => toml::from_str(text),
    }
}

/// Reads a configuration file. Errors never quote its lines, which may contain a key.
fn read(file: &str) -> Result<Config, String> {
    let bytes = fs::read(file).map_err(|error| format!("cannot be read: {error}"))?;
    let line_at = |at: usize| 1 + bytes[..at.min(bytes.len())].iter().filter(|byte| **byte == b'\n').count();
    if bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]) || bytes.contains(&0) {
        return Err("is saved as UTF-16: save it as UTF-8".into());
    }
    let text = std::str::from_utf8(&bytes).map_err(|error| {
        format!("has a character in line {} that is not UTF-8: save the file as UTF-8", line_at(error.valid_up_to()))
    })?;
    parse(text).map_err(|error| {
        let number = line_at(error.span().map_or(0, |span| span.start));
        let line = text.lines().nth(number - 1).unwrap_or_default();
        let has_key = Key::hide_in(line) != line;
        let hint = if has_key { "; keys must be quoted and in a list: keys = [\"...\"]" } else { "" };
        format!("is not a valid configuration: line {number}: {}{hint}", error.message())
    })
}

/// Reads the configuration from a file or else from the environment. From now on, `warn` gets the warnings of the library.
///
/// # Errors
/// A message that names the cause.
pub fn load(file: Option<&str>, warn: fn(&str)) -> Result<Config, String> {
    // Fails only if this is the second call.
    let _ = tracing::subscriber::set_global_default(Warnings(warn));
    match file {
        Some(file) => read(file).map_err(|why| format!("{file} {}", Key::hide_in(&why))),
        None => Config::from_env().map_err(|error| error.to_string()),
    }
}

/// Runs `check` or `serve`, and returns the number of failed checks.
///
/// # Errors
/// The reason why nothing could be checked.
pub fn run(command: &str, config: Config, print: impl FnMut(&Finding)) -> Result<usize, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the tokio runtime: {error}"))?;
    let done = runtime.block_on(async {
        match command {
            "serve" => doctor::serve(config, print).await.map(|()| 0),
            _ => doctor::check(config, print).await,
        }
    });
    done.map_err(|error| error.to_string())
}

/// Prints the library's warnings that a service would log, for example about a misspelt variable.
struct Warnings(fn(&str));

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        struct Line(String);

        impl Visit for Line {
            fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
                match field.name() {
                    "message" => self.0.insert_str(0, &format!("{value:?}")),
                    name => self.0.push_str(&format!("; {name}: {value:?}")),
                }
            }
        }
        let mut line = Line(String::new());
        event.record(&mut line);
        self.0(&format!("warning: {}", Key::hide_in(&line.0)));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
