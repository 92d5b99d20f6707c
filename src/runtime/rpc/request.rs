//! The [`Request`] trait.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::runtime::codec::values;
pub(in crate::runtime) use crate::runtime::codec::values::read;

/// A request that can be sent to a child with [`ChildRef::call`](crate::ChildRef::call).
///
/// The value is sent to the child's node, and the reply is sent back. Both types can change between versions of the service in the same
/// ways as [a child's arguments](crate::Child#how-arguments-may-change). Each can be up to 16 MiB, and [arrives as it was
/// written](crate::Child#what-can-travel). Use named fields: [other shapes can't grow](crate::Child#which-shapes-can-grow).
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
    /// The name by which children recognise this request: 1 to 255 bytes, and the same in every version of the service.
    const NAME: &'static str;
    /// The type of the reply, or of the items of a [stream](crate::ChildRef::subscribe). Use a `Result` if the child may reject the
    /// request.
    type Reply: Serialize + DeserializeOwned + Send + 'static;
    /// Whether processing the request twice has the same effect as once, as for a query or a change with an idempotency key. Default:
    /// `false`.
    ///
    /// A call that ends [in doubt](crate::CallError::InDoubt) is then sent again within its timeout, if that [can
    /// help](crate::CallError::is_temporary). After a panic of the child or a dropped reply, it is sent at most twice more. Later calls
    /// through the same handle may overtake a retry. If no attempt succeeds, the error is in doubt.
    #[doc(alias = "retry")]
    const IDEMPOTENT: bool = false;
}

/// Encodes a request or a reply.
pub(crate) fn write<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, String> {
    values::write(value).map(Bytes::from)
}
