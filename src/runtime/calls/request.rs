//! What can be asked of a child.

use std::fmt::Display;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Something that can be asked of a child, by [`ChildRef::call`](crate::ChildRef::call).
///
/// The value travels to the node of the child, and the reply back. Both may change between versions of the service as the arguments of a
/// child [may](crate::Child#how-arguments-may-change). Each can have 16 MiB.
///
/// # Example
/// ```
/// use haulout::Request;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct Deposit(u64);
///
/// impl Request for Deposit {
///     const NAME: &'static str = "deposit";
///     type Reply = u64; // the new balance
/// }
/// ```
pub trait Request: Serialize + DeserializeOwned + Send + 'static {
    /// By what children tell this request from others: 1 to 255 bytes, the same in every version of the service.
    const NAME: &'static str;
    /// What comes back. A `Result` if the child may refuse.
    type Reply: Serialize + DeserializeOwned + Send + 'static;
}

/// A value as it travels: with the names of its fields.
pub(super) fn write<T: Serialize + ?Sized>(value: &T) -> Result<Bytes, String> {
    /// Most fit, so that their memory need not grow step by step.
    const FIRST_BYTES: usize = 128;
    let mut bytes = Vec::with_capacity(FIRST_BYTES);
    rmp_serde::encode::write_named(&mut bytes, value).map_err(text)?;
    Ok(bytes.into())
}

/// The value that was written, maybe by another version of the service.
pub(super) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    rmp_serde::from_slice(bytes).map_err(text)
}

fn text(error: impl Display) -> String {
    error.to_string()
}
