//! Decodes the plain form of arguments, which is postcard.

use std::cell::Cell;

use postcard::de_flavors::{Flavor, Slice};
use serde::de::DeserializeOwned;

use crate::runtime::codec::budget;
use crate::runtime::codec::guard::guard;

/// Decodes a value that takes all bytes. Sets `has_ended_early` if the type has asked for more, because it may hide that error.
pub(super) fn read<T: DeserializeOwned>(
    bytes: &[u8],
    is_deep: bool,
    has_ended_early: &Cell<bool>,
) -> Result<T, String> {
    budget::read(is_deep, |budget| {
        has_ended_early.set(false);
        let mut postcard = postcard::Deserializer::from_flavor(Input { rest: Slice::new(bytes), has_ended_early });
        let value = T::deserialize(guard(&mut postcard, budget)).map_err(|error| error.to_string())?;
        match postcard.finalize().map_err(|error| error.to_string())? {
            [] => Ok(value),
            rest => Err(format!("{} bytes too many", rest.len())),
        }
    })
}

struct Input<'de> {
    rest: Slice<'de>,
    has_ended_early: &'de Cell<bool>,
}

impl Input<'_> {
    fn note<T>(&self, taken: postcard::Result<T>) -> postcard::Result<T> {
        if taken.is_err() {
            self.has_ended_early.set(true);
        }
        taken
    }
}

impl<'de> Flavor<'de> for Input<'de> {
    type Remainder = &'de [u8];
    type Source = &'de [u8];

    #[inline]
    fn pop(&mut self) -> postcard::Result<u8> {
        let byte = self.rest.pop();
        self.note(byte)
    }

    #[inline]
    fn try_take_n(&mut self, count: usize) -> postcard::Result<&'de [u8]> {
        let bytes = self.rest.try_take_n(count);
        self.note(bytes)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        self.rest.size_hint()
    }

    fn finalize(self) -> postcard::Result<&'de [u8]> {
        self.rest.finalize()
    }
}
