//! T6: requests get smaller after a timeout.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use haulout::proto::Rule;
use haulout::proto::store::Operation;
use haulout_sim::{SAVES, Treatment};

use super::support::cluster;
use crate::support::{A, needs, run_child, secs, spec};

/// Goal: all children save again after a cold start. Method: the store answers no request with more than a few loads or saves.
#[test]
#[ignore = "slow"]
fn backlogs_shrink_under_a_statement_timeout() {
    const CHILDREN: usize = 100;
    const ANSWERED_MAX: usize = 8;
    needs(Rule::TimeoutsShrinkRequests, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        for number in 0..CHILDREN {
            run_child(&mut cluster, A, spec(&format!("child-{number}"), SAVES));
        }
        cluster.crash(A);

        let saved = Rc::new(RefCell::new(BTreeSet::new()));
        let seen = saved.clone();
        cluster.on_store_message(move |message| match message.operation {
            Operation::Load { loads, .. } if loads.len() > ANSWERED_MAX => Treatment::Drop,
            Operation::Save(saves) if saves.len() > ANSWERED_MAX => Treatment::Drop,
            Operation::Save(saves) if message.answer.is_some() => {
                seen.borrow_mut().extend(saves.iter().map(|save| save.key.clone()));
                Treatment::Pass
            }
            _ => Treatment::Pass,
        });
        cluster.restart(A);
        cluster.run_for(secs(300));
        match saved.borrow().len() {
            CHILDREN => Ok(()),
            count => Err(format!("only {count} of {CHILDREN} children have saved")),
        }
    });
}
