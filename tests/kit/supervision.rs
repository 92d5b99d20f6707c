//! Plain children beside a child, a host or a release that is faulty.

mod failed_loads;
mod failing_hosts;
mod flapping;
mod fleet;
mod orchestrator;
mod other_crashes;
mod paced_rollouts;
mod quarantine;
mod rollout_verdicts;
mod rollouts;
mod unread_states;
