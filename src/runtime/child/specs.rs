//! Converts between typed children and their specs.

use std::any::type_name;

use super::context::Child;
use crate::error::SpecError;
use crate::runtime::codec::arguments;
use crate::spec::{ChildId, ChildSpec};

impl<C: Child> arguments::Arguments for C {
    const KIND: &'static str = <C as Child>::KIND;
}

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
        arguments::write(id, child)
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
        arguments::read(&self.spec).map_err(SpecError::Deserialize)
    }
}
