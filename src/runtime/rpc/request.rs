//! What can be asked of a child.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::runtime::codec::values;
pub(super) use crate::runtime::codec::values::read;

/// Something that can be asked of a child, by [`ChildRef::call`](crate::ChildRef::call).
///
/// The value travels to the node of the child, and the reply back. Both may change between versions of the service as the arguments of a
/// child [may](crate::Child#how-arguments-may-change). Each can have 16 MiB, and [arrives as it was written](crate::Child#what-can-travel).
/// Use named fields: [other shapes can't grow](crate::Child#which-shapes-can-grow).
///
/// # Example
/// ```
/// use haulout::Request;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct Deposit { amount: u64 }
///
/// #[derive(Serialize, Deserialize)]
/// struct Receipt { balance: u64 }
///
/// impl Request for Deposit {
///     const NAME: &'static str = "deposit";
///     type Reply = Receipt;
/// }
/// ```
pub trait Request: Serialize + DeserializeOwned + Send + 'static {
    /// By what children tell this request from others: 1 to 255 bytes, the same in every version of the service.
    const NAME: &'static str;
    /// What comes back. A `Result` if the child may refuse.
    type Reply: Serialize + DeserializeOwned + Send + 'static;
}

/// Encodes a request or a reply.
pub(super) fn write<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, String> {
    values::write(value).map(Bytes::from)
}
