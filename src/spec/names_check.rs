//! The option that stands in for the field names of arguments that are too large or too deep to be stored with them.
//!
//! Such arguments are decoded by the position of each field, so a changed type could misread them. The option has a hash of the value with
//! its names, which a reader computes again from what it has decoded. The option is not part of the arguments, which may use all of their
//! 64 KiB.

use std::borrow::Cow;

use super::{ChildId, ChildSpec, Spec, SpecError};

/// The beginning of this option in the shared `haulout:options` label. Its whole form is `names:<fields>:<hash>:<identity>`, with the
/// numbers in hexadecimal.
pub(crate) const NAMES_CHECK: &str = "names:";

/// What is kept of the names of arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NamesCheck {
    /// How many fields the value has. A reader hashes only that many, because its type may have more at the end.
    pub(crate) fields: u64,
    /// The hash of the value with the names of its fields and variants. It ignores the order of lists, which may be sets.
    pub(crate) hash: u64,
    /// A hash that tells unequal arguments apart, also by the order of their lists.
    pub(crate) identity: u64,
}

impl NamesCheck {
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(':').map(|number| u64::from_str_radix(number, 16).ok());
        Some(NamesCheck { fields: numbers.next()??, hash: numbers.next()??, identity: numbers.next()?? })
    }

    fn to_option(self) -> String {
        format!("{NAMES_CHECK}{:x}:{:x}:{:x}", self.fields, self.hash, self.identity)
    }
}

impl Spec {
    pub(crate) fn names_check(&self) -> Option<NamesCheck> {
        self.shared_options().find_map(|option| option.strip_prefix(NAMES_CHECK)).and_then(NamesCheck::parse)
    }

    /// Returns this spec without the option.
    pub(crate) fn without_names_check(&self) -> Cow<'_, Spec> {
        if self.names_check().is_none() {
            return Cow::Borrowed(self);
        }
        Cow::Owned(Spec { node_selector: self.selector_without(&[NAMES_CHECK], None), ..self.clone() })
    }
}

#[cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "only the runtime knows the types of children"))]
impl ChildSpec {
    /// Adds the option to a spec that lacks it.
    pub(crate) fn with_names_check(self, check: NamesCheck) -> Result<Self, SpecError> {
        self.with_shared_option(&check.to_option())
    }

    /// Returns a child with the kind and the policies of `template`, and the arguments of `source`.
    pub(crate) fn with_arguments_of(id: ChildId, template: &Spec, source: &Spec) -> Result<Self, SpecError> {
        let spec = Spec { args: source.args.clone(), names: source.names.clone(), ..template.clone() };
        let child = ChildSpec { id, spec, convert: None };
        match source.names_check() {
            Some(check) => child.with_names_check(check),
            None => Ok(child),
        }
    }
}
