//! `Debug` for the errors that a program can meet while it starts.
//!
//! An error that `main` returns is printed with `Debug`, and a first program often has no log. A derived `Debug` would print one word,
//! such as `Store`, and hide the message with its advice.

use std::fmt;

/// Implements `Debug` as the name of the struct or the variant, followed by the message. The variants after `wraps` show the error that
/// they contain.
macro_rules! debug_with_message {
    (struct $error:ident) => {
        impl std::fmt::Debug for $error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                $crate::debug_with_message::write(f, stringify!($error), self)
            }
        }
    };
    ($error:ident: $($variant:ident),* $(; wraps $($wrapper:ident),+)?) => {
        impl std::fmt::Debug for $error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self {
                    $(Self::$variant { .. } => $crate::debug_with_message::write(f, stringify!($variant), self),)*
                    $($(Self::$wrapper(inner) => f.debug_tuple(stringify!($wrapper)).field(inner).finish(),)+)?
                }
            }
        }
    };
}

pub(crate) use debug_with_message;

pub(crate) fn write(f: &mut fmt::Formatter<'_>, name: &str, message: &dyn fmt::Display) -> fmt::Result {
    write!(f, "{name} ({message})")
}
