//! Tasks, through a foreman whose handlers and tasks do what their scripts say.

mod deliveries;
mod foreman;
mod metadata;
mod moves;
mod options;
mod results;
