//! Serializes durations as strings, such as `5s`, `250ms` and `1m 30s`, and `None` as `never`.

use std::time::Duration;

use serde::Serializer;

pub(super) fn text<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&humantime::format_duration(*duration))
}

pub(super) fn or_never<S: Serializer>(duration: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    match duration {
        None => serializer.serialize_str("never"),
        Some(duration) => text(duration, serializer),
    }
}
