//! `haulout doctor`: checks whether the nodes of a configuration can reach each other.

use haulout::doctor::{self, Finding};
use serde_json::json;

use crate::arguments::DoctorMode;
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};

pub(super) async fn run(context: &Context, mode: DoctorMode) -> Result {
    let mut config = context.config()?;
    if !context.seeds().is_empty() {
        config.seeds = context.seeds().to_vec();
    }

    let print = |finding: &Finding| {
        // A closed pipe is no reason to stop checking.
        let _ = context.out.either(&json!(finding), finding);
    };
    match mode {
        DoctorMode::Check => {
            let failed = doctor::check(config, print).await.map_err(Failure::usage)?;
            Ok(Exit::attention_if(failed > 0))
        }
        DoctorMode::Serve => {
            doctor::serve(config, print).await.map_err(Failure::usage)?;
            Ok(Exit::Fine)
        }
    }
}
