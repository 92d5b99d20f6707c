//! The options of `NodeBuilder`. They are not fields of `Config`, because a new field would break programs that list all of them.

use std::time::Duration;

use crate::config::ConfigError;
use crate::proto::rpc::BODY_BYTES_MAX;
use crate::proto::{Rules, STATE_BYTES_DEFAULT, STATE_BYTES_MAX, STATE_TIMEOUT};

const STATE_TIMEOUT_MAX: Duration = Duration::from_mins(1);

/// The settings of a node that are not in its `Config`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeOptions {
    pub(crate) rules: Rules,
    pub(crate) call_bytes_max: usize,
    pub(crate) state_bytes_max: usize,
    pub(crate) state_timeout: Duration,
    pub(crate) leave_timeout_includes_tasks: Option<bool>,
}

impl Default for NodeOptions {
    fn default() -> Self {
        NodeOptions {
            rules: Rules::default(),
            call_bytes_max: BODY_BYTES_MAX,
            state_bytes_max: STATE_BYTES_DEFAULT,
            state_timeout: STATE_TIMEOUT,
            leave_timeout_includes_tasks: None,
        }
    }
}

impl NodeOptions {
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let sizes = [
            ("call_bytes_max", self.call_bytes_max, BODY_BYTES_MAX),
            ("state_bytes_max", self.state_bytes_max, STATE_BYTES_MAX),
        ];
        let mut reasons = Vec::new();
        for (name, bytes, max) in sizes {
            if !(1..=max).contains(&bytes) {
                reasons.push(format!("{name} is {bytes}, it must be between 1 and {max}"));
            }
        }
        if self.state_timeout > STATE_TIMEOUT_MAX {
            reasons
                .push(format!("state_timeout is {:?}, it must be at most {STATE_TIMEOUT_MAX:?}", self.state_timeout));
        }
        if reasons.is_empty() { Ok(()) } else { Err(ConfigError { reasons }) }
    }
}
