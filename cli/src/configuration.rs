//! Reads the configuration of a node from a file or from the environment.

use std::path::Path;

use haulout::{Config, Key, text_file};
use serde::Deserialize;

use crate::failure::Failure;

/// The configuration of a node has about 1 KiB. The rest is room for the other tables of a service's file.
const FILE_MIB_MAX: u64 = 4;

/// Reads the configuration from this file, or from the environment if there is no file.
pub(crate) fn load(file: Option<&str>) -> Result<Config, Failure> {
    match file {
        Some(file) => read(file).map_err(|why| Failure::usage(format!("{file} {}", Key::hide_in(&why)))),
        None => Config::from_env().map_err(Failure::usage),
    }
}

/// Reads a configuration file. Errors never quote its lines, which may contain a key.
fn read(file: &str) -> Result<Config, String> {
    let text = text_file::read(Path::new(file), FILE_MIB_MAX).map_err(|error| error.to_string())?;
    parse(&text).map_err(|error| {
        let number = line_number(text.as_bytes(), error.span().map_or(0, |span| span.start));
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
