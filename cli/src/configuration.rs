//! Reads the configuration of a node from a file or from the environment.

use std::fs;

use haulout::{Config, Key};
use serde::Deserialize;

use crate::failure::Failure;

/// Reads the configuration from this file, or from the environment if there is no file.
pub(crate) fn load(file: Option<&str>) -> Result<Config, Failure> {
    match file {
        Some(file) => read(file).map_err(|why| Failure::usage(format!("{file} {}", Key::hide_in(&why)))),
        None => Config::from_env().map_err(Failure::usage),
    }
}

/// Reads a configuration file. Errors never quote its lines, which may contain a key.
fn read(file: &str) -> Result<Config, String> {
    let bytes = fs::read(file).map_err(|error| format!("cannot be read: {error}"))?;
    if bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]) || bytes.contains(&0) {
        return Err("is saved as UTF-16: save it as UTF-8".into());
    }
    let text = str::from_utf8(&bytes).map_err(|error| {
        let number = line_number(&bytes, error.valid_up_to());
        format!("has a character in line {number} that is not UTF-8: save the file as UTF-8")
    })?;
    parse(text).map_err(|error| {
        let number = line_number(&bytes, error.span().map_or(0, |span| span.start));
        let line = text.lines().nth(number - 1).unwrap_or_default();
        let has_key = Key::hide_in(line) != line;
        let hint = if has_key { "; keys must be quoted and in a list: keys = [\"...\"]" } else { "" };
        format!("is not a valid configuration: line {number}: {}{hint}", error.message())
    })
}

/// Returns the number of the line that contains the byte at this offset. The first line has the number 1.
fn line_number(bytes: &[u8], offset: usize) -> usize {
    1 + bytes.iter().take(offset).filter(|byte| **byte == b'\n').count()
}

/// Parses the table `[haulout]` of a service's file, or else the whole file.
fn parse(text: &str) -> Result<Config, toml::de::Error> {
    #[derive(Deserialize)]
    struct Service {
        haulout: Option<Config>,
    }
    let service: Service = toml::from_str(text)?;
    match service.haulout {
        Some(config) => Ok(config),
        None => toml::from_str(text),
    }
}
