//! Prints the library's warnings that a service would log, for example about a misspelt variable.

use std::io::{self, Write};

use haulout::Key;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::debug_fn;

use crate::output::Output;

/// Prints all further warnings and errors of the library to standard error.
pub(crate) fn print_from_now_on(out: Output) {
    // The default format `name=value` would join a key to the name before it, and `Key::hide_in` looks for separate words.
    let fields = debug_fn(|writer, field, value| match field.name() {
        "message" => write!(writer, "{value:?}"),
        name => write!(writer, "{name}: {value:?}"),
    });
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(LevelFilter::WARN)
        .without_time()
        .with_level(false)
        .with_target(false)
        .fmt_fields(fields.delimited("; "))
        .with_writer(move || Warning { out, text: Vec::new() });
    // This fails only if the subscriber is installed already.
    let _ = subscriber.try_init();
}

/// The text of one warning. It is printed when it is dropped, because a key can only be hidden in the complete text.
struct Warning {
    out: Output,
    text: Vec<u8>,
}

impl Write for Warning {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.text.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Warning {
    fn drop(&mut self) {
        let text = String::from_utf8_lossy(&self.text);
        self.out.note(format_args!("warning: {}", Key::hide_in(text.trim())));
    }
}
