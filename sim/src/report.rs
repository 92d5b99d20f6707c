//! Reports of a run, for the terminal and as HTML.

#[cfg(feature = "cli")]
pub mod html;
pub mod text;
