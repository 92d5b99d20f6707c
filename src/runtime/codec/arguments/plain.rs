//! Decodes the plain form of arguments, which is postcard.

use std::cell::Cell;

use postcard::de_flavors::{Flavor, Slice};
use postcard::{DecodeError, DeserializerError, UnexpectedEnd};
use serde::de::DeserializeOwned;

use crate::runtime::codec::budget;
use crate::runtime::codec::guard::guard;

pub(super) type Error = DeserializerError<UnexpectedEnd, !>;

/// Decodes a value that takes all bytes. Sets `has_ended_early` if the type has asked for more, because it may hide that error.
pub(super) fn read<T: DeserializeOwned>(
    bytes: &[u8],
    is_deep: bool,
    has_ended_early: &Cell<bool>,
) -> Result<T, String> {
    budget::read(is_deep, |budget| {
        has_ended_early.set(false);
        let mut postcard = postcard::Deserializer::from_flavor(Input { rest: Slice::new(bytes), has_ended_early });
        let value = T::deserialize(guard(&mut postcard, budget)).map_err(|error| describe(&error))?;
        match postcard.finalize().map_err(|error| describe(&error))? {
            [] => Ok(value),
            rest => Err(format!("{} bytes too many", rest.len())),
        }
    })
}

/// Explains an error. Postcard's own texts are only the names of its variants.
pub(super) fn describe(error: &Error) -> String {
    match error {
        Error::Decode(DecodeError::Pop(_)) => "the bytes end too early".to_owned(),
        Error::Decode(other) => format!("a value has another type ({other})"),
        Error::Custom(_) => "the type rejects a value".to_owned(),
        other => format!("the type needs the names or types of its fields ({other})"),
    }
}

struct Input<'de> {
    rest: Slice<'de>,
    has_ended_early: &'de Cell<bool>,
}

impl Input<'_> {
    fn note<T>(&self, taken: Result<T, UnexpectedEnd>) -> Result<T, UnexpectedEnd> {
        if taken.is_err() {
            self.has_ended_early.set(true);
        }
        taken
    }
}

impl<'de> Flavor<'de> for Input<'de> {
    type Remainder = &'de [u8];
    type PopError = UnexpectedEnd;
    type FinalizeError = !;

    #[inline]
    fn pop(&mut self) -> Result<u8, UnexpectedEnd> {
        let byte = self.rest.pop();
        self.note(byte)
    }

    #[inline]
    fn try_take_n(&mut self, count: usize) -> Result<&'de [u8], UnexpectedEnd> {
        let bytes = self.rest.try_take_n(count);
        self.note(bytes)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        self.rest.size_hint()
    }

    fn finalize(self) -> Result<&'de [u8], !> {
        self.rest.finalize()
    }
}
