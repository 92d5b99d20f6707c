//! The limit on the text of a child's error.

use std::sync::Arc;

/// The longest error text that is stored and sent to other nodes.
pub(crate) const ERROR_BYTES_MAX: usize = 256;

/// Truncates an error text to the length that is stored.
pub(crate) fn shortened(text: &str) -> Arc<str> {
    text[..text.floor_char_boundary(ERROR_BYTES_MAX)].into()
}
