//! The metadata of a request: a few names and values, such as the context of a trace.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The most bytes of metadata in one request. Each name and each value counts with one more byte.
pub const METADATA_BYTES_MAX: usize = 1_024;

/// Names and values, each followed by a NUL. One string takes one allocation, whatever a peer sends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata(Option<Arc<String>>);

impl Metadata {
    /// Adds a name and its value.
    ///
    /// # Errors
    /// The reason why they can't be added. Nothing is changed then.
    pub fn push(&mut self, name: &str, value: &str) -> Result<(), String> {
        let bytes = self.len() + name.len() + value.len() + 2;
        if bytes > METADATA_BYTES_MAX {
            return Err(format!("its metadata has {bytes} bytes, and the limit is {METADATA_BYTES_MAX}"));
        }
        if name.contains('\0') || value.contains('\0') {
            return Err("its metadata contains a NUL character".into());
        }
        let text = Arc::make_mut(self.0.get_or_insert_default());
        text.extend([name, "\0", value, "\0"]);
        Ok(())
    }

    /// Iterates over the names and values, in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut parts = self.0.as_ref().map_or("", |text| text.as_str()).split_terminator('\0');
        std::iter::from_fn(move || {
            let name = parts.next()?;
            let value = parts.next()?;
            Some((name, value))
        })
    }

    pub(super) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |text| text.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_arrive_in_order_and_within_the_limit() {
        let mut metadata = Metadata::default();
        assert_eq!((metadata.push("a", ""), metadata.push("", "b")), (Ok(()), Ok(())));
        assert!(metadata.push("c\0", "").is_err() && metadata.push("c", &"x".repeat(METADATA_BYTES_MAX - 8)).is_err());
        assert!(metadata.iter().eq([("a", ""), ("", "b")]));
        assert_eq!(metadata.push("c", &"x".repeat(METADATA_BYTES_MAX - 9)), Ok(()));
    }
}
