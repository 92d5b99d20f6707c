//! The tables of all fields with their parsers. Files and environment variables are read through the same tables.

use super::value::Value;
use super::{Config, Limits, Profile};
use crate::config::redact::{is_secret, quoted};
use crate::config::suggest::hint;

/// A field, with the function that parses and stores its value or describes what is wrong with it.
pub(super) struct Field<T> {
    pub(super) name: &'static str,
    pub(super) set: fn(&mut T, Value) -> Result<(), String>,
}

/// Builds the field table of a struct from each field's name and the method of [`Value`] that parses it.
macro_rules! fields {
    ($of:ty: $($name:ident $read:ident)*) => {
        &[$(Field {
            name: stringify!($name),
            set: |to: &mut $of, value| { to.$name = value.$read()?; Ok(()) },
        }),*]
    };
}

/// The top-level fields. `security` and `limits` are separate tables.
pub(super) const NODE: &[Field<Config>] = fields! { Config:
    cluster text
    name optional_text
    bind address
    advertise optional_address
    seeds texts
    profile profile
    sync_interval duration
    settle_timeout duration_or_never
    confirm_timeout duration_or_never
    start_timeout duration
    leave_timeout duration
    backoff_min duration
    backoff_max duration
    check_source boolean
    begin_alone boolean
};

/// The fields of the `limits` table.
pub(super) const LIMITS: &[Field<Limits>] = fields! { Limits:
    scopes_max number
    members_max number
    children_max number
    streams_max number
    stream_backlog_bytes_max number
    datagram_buffer_bytes number
    waiting_calls_max number
    starting_max number
};

/// The fields of the `security` table.
pub(super) const SECURITY: [&str; 5] = ["mode", "allow_beyond_loopback", "keys", "file", "env"];

impl Value {
    pub(super) fn profile(self) -> Result<Profile, String> {
        let name = if let Value::Text(text) = &self { text.trim().to_lowercase() } else { String::new() };
        match name.as_str() {
            "local" => Ok(Profile::Local),
            "lan" => Ok(Profile::Lan),
            "wan" => Ok(Profile::Wan),
            _ => Err(format!("{self}: write \"local\", \"lan\" or \"wan\"")),
        }
    }
}

/// Returns the message for a field of `table` (empty for the top level) that is not one of `names`.
pub(super) fn unknown(table: &str, name: &str, names: impl IntoIterator<Item = &'static str> + Clone) -> String {
    let what = if NODE.iter().any(|field| field.name == name) {
        format!("move it above [{table}], because all fields after a table header belong to that table")
    } else if LIMITS.iter().any(|field| field.name == name) {
        "move it below [limits]".into()
    } else if SECURITY.contains(&name) {
        "move it below [security]".into()
    } else {
        hint(name, names)
    };
    let quoted = if is_secret(name) { quoted(name) } else { format!("`{name}`") };
    let of = if table.is_empty() { String::new() } else { format!(" in [{table}]") };
    format!("unknown field {quoted}{of}: {what}")
}
