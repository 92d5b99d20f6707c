//! The [`Request`] trait.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::runtime::codec::values;
use crate::runtime::sync::panic_text;

/// A request that can be sent to a child with [`ChildRef::call`](crate::ChildRef::call).
///
/// The value is sent to the child's node, and the reply is sent back. Both types can change between versions of the service in the same
/// ways as [a child's arguments](crate::Child#how-arguments-may-change). Each can be up to 16 MiB, and [arrives as it was
/// written](crate::Child#what-can-travel). Use named fields: [other shapes can't grow](crate::Child#which-shapes-can-grow).
///
/// [`impl_request!`](crate::impl_request) implements this trait in one line.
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
    ///
    /// A retry can overwrite what another caller has written since the first attempt. So set this for a write such as "set the limit to 50"
    /// only if there is a single writer. Give other writes an [idempotency key](crate::manual::actors#calls-with-a-key).
    #[doc(alias = "retry")]
    const IDEMPOTENT: bool = false;
}

/// Marks the requests of [`impl_request!`](crate::impl_request), for the compiler's messages about them. Not part of the public interface.
#[doc(hidden)]
pub trait DeclaredRequest {}

/// Implements [`Request`] for each listed type: `Type as "name" => Reply;`.
///
/// The name is [`Request::NAME`]. It identifies the request on the network and in the store, so keep it when you rename the type. One that
/// does not have 1 to 255 bytes does not compile. Add `, idempotent` to set [`Request::IDEMPOTENT`]. A generic type needs a hand-written
/// `impl`.
///
/// # Example
/// ```
/// use haulout::Request;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct Withdraw { cents: u64 }
///
/// #[derive(Serialize, Deserialize)]
/// struct Balance {}
///
/// haulout::impl_request! {
///     Withdraw as "withdraw" => Result<u64, String>;
///     Balance as "balance" => u64, idempotent;
/// }
///
/// assert_eq!((Withdraw::NAME, Withdraw::IDEMPOTENT), ("withdraw", false));
/// assert_eq!((Balance::NAME, Balance::IDEMPOTENT), ("balance", true));
/// ```
///
/// ```compile_fail
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Balance {}
/// haulout::impl_request!(Balance as "" => u64);
/// ```
#[macro_export]
#[doc(alias = "derive", alias = "message")]
macro_rules! impl_request {
    (@option idempotent) => {
        const IDEMPOTENT: bool = true;
    };
    (@option $other:ident) => {
        ::core::compile_error!(::core::concat!("`", ::core::stringify!($other), "` is not an option of a request: write `idempotent`"));
    };
    ($($request:ty as $name:literal => $reply:ty $(, $option:ident)?);+ $(;)?) => {$(
        impl $crate::Request for $request {
            const NAME: &'static str = $name;
            type Reply = $reply;
            $($crate::impl_request!(@option $option);)?
        }

        impl $crate::DeclaredRequest for $request {}

        const _: () = ::core::assert!(::core::matches!($name.len(), 1..=255), "the name of a request must have 1 to 255 bytes");
    )+};
}

/// Decodes a reply, or an item of a stream.
pub(super) fn read_reply<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    read_guarded(body, values::read)
}

/// Decodes a body, and returns a panic of the user's `Deserialize` as an error. The sender has chosen these bytes, so they must fail only
/// their own request, and not the task that reads them.
pub(in crate::runtime) fn read_guarded<T>(
    body: &[u8],
    decode: impl FnOnce(&[u8]) -> Result<T, String>,
) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(|| decode(body))) {
        Ok(result) => result,
        Err(panic) => Err(format!("reading it panicked: {}", panic_text(&*panic))),
    }
}

/// Encodes a request or a reply.
pub(crate) fn write<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, String> {
    values::write(value).map(Bytes::from)
}
