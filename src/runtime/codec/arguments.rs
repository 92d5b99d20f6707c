//! The arguments of typed children as bytes, and back: in two forms, postcard and one with the names of fields.
//!
//! How both stand in one string of bytes is in `src/spec/argument_forms.rs`.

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
    /// A spec for a child of a typed kind: its kind is `C::KIND`, its arguments are `child`.
    ///
    /// The arguments are kept with the names of their fields, so that the type [may change](Child#how-arguments-may-change) in later
    /// versions of the service. [`spec`](Self::spec) shows them without, in postcard. They are read back at once and compared with
    /// `child`, so a value that no node could read is refused here. For a few fields that takes one to two microseconds.
    ///
    /// # Errors
    /// [`SpecError`] if id or kind are empty or longer than 255 bytes, or the arguments do not serialize, take more than
    /// 64 kB, or do not come back as they were ([`SpecError::NotReadBack`]).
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
            // A type that tidies up does so in both forms. So postcard was misread, and a set had another order the second time.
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
        // The plain form has the order of maps, too.
        if forms.joined_len() > ARGS_BYTES_MAX && !forms.is_extended() {
            forms.order = None;
        }
        let names =
            if forms.joined_len() <= ARGS_BYTES_MAX { forms.joined()[plain.len()..].into() } else { Box::default() };
        Ok(ChildSpec { names, ..ChildSpec::raw(id, C::KIND, Bytes::copy_from_slice(&plain))? })
    }

    /// The child with the arguments of this spec, as [`new`](Self::new) took it. Fields that serde skips have their defaults.
    ///
    /// # Errors
    /// [`SpecError::Deserialize`] if the kind is none of those of `C`, or the arguments are not of this type.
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

/// Room for most arguments in one form, so that what is written need not move.
const USUAL_BYTES: usize = 128;

/// How arguments came back.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fidelity {
    Same,
    /// Their type tidies up what it reads, by trimming a text for instance. Then the value is written in another way, and comes back as it
    /// is. Where a field was left out and the next ones were read in its place, the same bytes are written again, or nothing comes back.
    Tidied,
}

/// The arguments in postcard, if they come back. It is short, and the only form that nodes of the first release read. It has neither
/// names nor types, so what is read has to be what was written.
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

/// A panic in somebody's `Deserialize` means what an error does.
fn guarded<C: Child, E: Display>(read: impl FnOnce() -> Result<C, E>) -> Result<C, String> {
    let failed = match catch_unwind(AssertUnwindSafe(read)) {
        Ok(Ok(child)) => return Ok(child),
        Ok(Err(error)) => format!("do not decode: {error}"),
        Err(panic) => format!("can't be decoded, which panicked: {}", panic_text(&*panic)),
    };
    Err(format!("arguments of kind {:?} {failed}", C::KIND))
}

/// Reads arguments, which another version of the service may have written: by the names of fields, where they are there.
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

/// The same child with its maps in the order of the plain form. That is the only place where a released node keeps the order, and it can
/// be read as long as the type has not changed.
fn in_plain_order<C: Child>(forms: Forms<'_>, sorted: &C) -> Option<C> {
    let plain = forms.plain.filter(|_| forms.order.is_none())?;
    let read = || {
        digest(sorted).filter(|sorted| sorted.order != 0)?;
        read_plain(plain).ok().filter(|child| named::is_of(forms, child))
    };
    catch_unwind(AssertUnwindSafe(read)).ok().flatten()
}
