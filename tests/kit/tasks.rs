//! Tasks, through a foreman whose handlers and tasks do what their scripts say, and a tenant that controls its tasks.

mod backlogs;
mod control;
mod crashes;
mod deliveries;
mod distant;
mod failure_handlers;
mod foreman;
mod interference;
mod limits;
mod metadata;
mod moves;
mod operators;
mod options;
mod prepared_copies;
mod results;
mod shared_rates;
mod tenant;
mod time_share;
mod times;
mod waits;
