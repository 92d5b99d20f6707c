//! What operators and their scripts could do with the previous release, they can do with this revision: its command lines and connection
//! strings are accepted, and its answers in JSON have only gained fields.
//!
//! This is a test of the package in `../../stored`, whose services it operates. See `README.md`.

mod answers;
mod command_lines;
mod console;
mod databases;
mod jobs;
mod program;
mod services;

/// The folder of this file and of the recordings.
const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../previous/recorded");

/// Returns the lines of a file in that folder, without comments.
fn lines(file: &str) -> Vec<String> {
    let text = std::fs::read_to_string(format!("{FOLDER}/{file}")).unwrap();
    text.lines().filter(|line| !line.starts_with('#')).map(String::from).collect()
}
