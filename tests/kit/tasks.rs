//! Tasks, through a foreman whose handlers and tasks do what their scripts say.

mod crashes;
mod deliveries;
mod foreman;
mod limits;
mod metadata;
mod moves;
mod operators;
mod options;
mod results;
mod times;
mod waits;
