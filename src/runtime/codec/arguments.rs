//! Encodes and decodes the arguments of typed children, in two forms: plain (postcard) and named (with field names).
//!
//! `src/spec/argument_forms.rs` defines how both are joined into one byte string.

mod digest;
mod named;
mod sorted;
mod tail;
#[cfg(test)]
mod tests;

use std::any::type_name;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

use self::digest::{Digested, digest};
use self::named::Named;
use crate::error::SpecError;
use crate::runtime::child::context::Child;
use crate::runtime::child::kinds::panic_text;
use crate::spec::{ARGS_BYTES_MAX, ChildId, ChildSpec, Forms};

impl ChildSpec {
    /// Creates a spec for a typed child, with the kind `C::KIND` and the arguments `child`.
    ///
    /// The arguments are stored with their field names, so that the type [can change](Child#how-arguments-may-change) in later versions of
    /// the service. [`spec`](Self::spec) shows them without names, in postcard. They are decoded immediately and compared with `child`, so
    /// a value that no node could decode is rejected here. For a few fields that takes one to two microseconds.
    ///
    /// # Errors
    /// [`SpecError`] if the id or kind is empty or longer than 255 bytes, or if the arguments do not serialize, exceed 64 kB, or do not
    /// survive the round trip ([`SpecError::NotReadBack`]).
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, Child, ChildContext, ChildSpec, SpecError};
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Hook {
    ///     body: serde_json::Value,
    ///     #[serde(skip_serializing)]
    ///     retries: u32, // `#[serde(default)]` is missing
    /// }
    /// # impl Child for Hook {
    /// #     const KIND: &'static str = "hook";
    /// #     async fn run(self, _: ChildContext) -> Result<(), BoxError> { Ok(()) }
    /// # }
    ///
    /// let refused = ChildSpec::new("hook-1", &Hook { body: "seal".into(), retries: 3 });
    /// assert!(matches!(refused, Err(SpecError::NotReadBack { .. })));
    /// ```
    pub fn new<I, C>(id: I, child: &C) -> Result<Self, SpecError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
        C: Child,
    {
        let digested = digest(child);
        let plain = write_plain(child, digested);
        if plain.as_ref().is_some_and(|(plain, _)| plain.is_empty()) {
            return ChildSpec::raw(id, C::KIND, Bytes::new());
        }
        let (plain, Named { bytes: named, order, .. }) = match (plain, named::write(child, digested)) {
            // A type that normalises does so in both forms. So postcard was misread, and a set had another order the second time.
            (Some((_, Fidelity::Tidied)), Ok(named)) if named.fidelity == Fidelity::Same => (Vec::new(), named),
            (plain, Ok(named)) => (plain.map(|(plain, _)| plain).unwrap_or_default(), named),
            (Some((plain, _)), Err(_)) => return ChildSpec::raw(id, C::KIND, plain),
            (None, Err(error)) => return Err(error),
        };
        let order = Some(&order[..]).filter(|order| !order.is_empty());
        let mut forms = Forms { plain: Some(&plain), named: Some(&named), order };
        if plain.is_empty() {
            return ChildSpec::raw(id, C::KIND, forms.joined());
        }
        // The plain form preserves the order of maps too.
        if forms.joined_len() > ARGS_BYTES_MAX && !forms.is_extended() {
            forms.order = None;
        }
        let names =
            if forms.joined_len() <= ARGS_BYTES_MAX { forms.joined()[plain.len()..].into() } else { Box::default() };
        Ok(ChildSpec { names, ..ChildSpec::raw(id, C::KIND, Bytes::copy_from_slice(&plain))? })
    }

    /// Decodes the arguments of this spec into the value that was passed to [`new`](Self::new). Fields that serde skips have their
    /// defaults.
    ///
    /// # Errors
    /// [`SpecError::Deserialize`] if the kind is not a current or former kind of `C`, or the arguments are not of this type.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, Child, ChildContext, ChildSpec};
    /// # #[derive(serde::Serialize, serde::Deserialize)]
    /// # struct Monitor { target: String }
    /// # impl Child for Monitor {
    /// #     const KIND: &'static str = "monitor";
    /// #     async fn run(self, _: ChildContext) -> Result<(), BoxError> { Ok(()) }
    /// # }
    /// let spec = ChildSpec::new("db", &Monitor { target: "db:5432".into() })?;
    /// assert_eq!(spec.child::<Monitor>()?.target, "db:5432");
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    pub fn child<C: Child>(&self) -> Result<C, SpecError> {
        let kind = self.spec.kind.as_str();
        if kind != C::KIND && !C::FORMER_KINDS.contains(&kind) {
            let name = type_name::<C>();
            return Err(SpecError::Deserialize(format!("kind {kind:?} is neither KIND nor in FORMER_KINDS of {name}")));
        }
        read(self.forms()).map_err(SpecError::Deserialize)
    }
}

/// Enough for most arguments in one form, so that the buffer need not grow.
const USUAL_BYTES: usize = 128;

/// The result of a round trip.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fidelity {
    Same,
    /// The type normalises what it decodes, for example by trimming a string. The decoded value then encodes to different bytes, and
    /// survives a second round trip. In contrast, if a field was omitted and the following ones were read in its place, the same bytes are
    /// written again or decoding fails.
    Tidied,
}

/// Encodes the arguments in postcard, if they survive the round trip. This form is short, and the only one that 0.1.0 reads. It has neither
/// names nor types, so the decoded value has to be compared.
fn write_plain<C: Child>(child: &C, digested: Option<Digested>) -> Option<(Vec<u8>, Fidelity)> {
    let write = |child: &C| postcard::to_extend(child, Vec::with_capacity(USUAL_BYTES)).ok();
    let written = write(child)?;
    let back = read_plain::<C>(&written).ok()?;
    let back_digested = digest(&back);
    if Digested::is_same(digested, back_digested) {
        return Some((written, Fidelity::Same));
    }
    let again = write(&back).filter(|again| *again != written)?;
    Digested::is_same(back_digested, digest(&read_plain::<C>(&again).ok()?)).then_some((written, Fidelity::Tidied))
}

fn read_plain<C: Child>(bytes: &[u8]) -> Result<C, String> {
    guarded::<C, _>(|| match postcard::take_from_bytes::<C>(bytes) {
        Ok((child, [])) => Ok(child),
        Ok((_, rest)) => Err(format!("{} bytes too many", rest.len())),
        Err(error) => Err(error.to_string()),
    })
}

/// Treats a panic in the user's `Deserialize` as an error.
fn guarded<C: Child, E: Display>(read: impl FnOnce() -> Result<C, E>) -> Result<C, String> {
    let failed = match catch_unwind(AssertUnwindSafe(read)) {
        Ok(Ok(child)) => return Ok(child),
        Ok(Err(error)) => format!("do not decode: {error}"),
        Err(panic) => format!("can't be decoded, because decoding panicked: {}", panic_text(&*panic)),
    };
    Err(format!("arguments of kind {:?} {failed}", C::KIND))
}

/// Decodes arguments, which another version of the service may have written. Uses the named form if there is one.
pub(crate) fn read<C: Child>(forms: Forms<'_>) -> Result<C, String> {
    let read = match (forms.named, forms.plain) {
        (Some(named), _) => named::read(named, forms.order).map(|child| in_plain_order(forms, &child).unwrap_or(child)),
        (None, plain) => {
            let plain = plain.unwrap_or_default();
            let grown = |error| guarded::<C, _>(|| tail::read(plain)).map_err(|_| error);
            read_plain(plain).or_else(grown)
        }
    };
    read.map_err(|error| format!("{error}; give new fields #[serde(default)], or replace the child with or_update"))
}

/// Returns the same child with its maps in the order of the plain form. Nodes up to 0.1.1 keep the order only there, and that form decodes
/// as long as the type has not changed.
fn in_plain_order<C: Child>(forms: Forms<'_>, sorted: &C) -> Option<C> {
    let plain = forms.plain.filter(|_| forms.order.is_none())?;
    let read = || {
        digest(sorted).filter(|sorted| sorted.order != 0)?;
        read_plain(plain).ok().filter(|child| named::is_of(forms, child))
    };
    catch_unwind(AssertUnwindSafe(read)).ok().flatten()
}
