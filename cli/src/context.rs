//! What every command needs: the output, the configuration and the common arguments.

use std::sync::OnceLock;

use haulout::{ChildId, Config};
use haulout_console::json;

use crate::arguments::Common;
use crate::failure::{Failure, Result};
use crate::output::Output;
use crate::sqlite_log::NewLog;
use crate::{configuration, warnings};

pub(crate) struct Context {
    /// It is read once, because the file may be a pipe.
    config: OnceLock<Config>,
    common: Common,
    pub(crate) out: Output,
    /// It is set if the command is the first to open an SQLite file.
    pub(crate) sqlite_log: OnceLock<NewLog>,
}

impl Context {
    pub(crate) fn new(common: Common) -> Self {
        Context { out: Output { is_json: common.json }, common, config: OnceLock::new(), sqlite_log: OnceLock::new() }
    }

    pub(crate) fn id(&self, text: &str) -> Result<ChildId> {
        // Scripts pass the printed form of a byte id with --hex.
        if !self.common.hex || json::parse_id(text).is_ok_and(|id| id.as_bytes() != text.as_bytes()) {
            return Ok(json::parse_id(text)?);
        }
        // The decoder accepts the prefix `0x`, which an id has in the logs.
        let bytes = const_hex::decode(text)
            .map_err(|_| Failure::usage("with --hex, the id must be pairs of hexadecimal digits"))?;
        Ok(ChildId::new(bytes)?)
    }

    pub(crate) fn config(&self) -> Result<Config> {
        if let Some(config) = self.config.get() {
            return Ok(config.clone());
        }
        warnings::print_from_now_on(self.out);
        let config = configuration::load(self.common.config.as_deref())?;
        Ok(self.config.get_or_init(|| config).clone())
    }

    /// Returns the nodes that `--seed` names.
    pub(crate) fn seeds(&self) -> &[String] {
        &self.common.seed
    }

    /// Returns the scope that `--scope` names.
    pub(crate) fn scope(&self) -> Option<&str> {
        self.common.scope.as_deref()
    }
}
