//! Rates that all nodes share.

use std::sync::Arc;

use haulout::rates::{RateError, RateLimit, SharedRate};
use haulout::testing::{Host, seeds};
use haulout::{BoxError, ChildContext, JoinScopeError, Supervisor};

use super::secs;

const _: fn(&ChildContext, &str) -> Result<SharedRate, RateError> = ChildContext::shared_rate;

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let limit = RateLimit::new(1, secs(1)).burst(2);
    Ok(host.scope("mail").await?.shared_rate("relay", limit).join().await?)
}

#[test]
fn a_limit_and_a_hold_apply_to_all_nodes() {
    seeds(1, async |cluster| {
        let nodes = cluster.start(2, service).await?;
        let first = nodes[0].supervisor().node().shared_rate("relay")?;
        let second = nodes[1].supervisor().node().shared_rate("relay")?;
        let began = cluster.elapsed();
        for _ in 0..5 {
            first.permit().await?;
            second.permit().await?;
        }
        assert!(cluster.elapsed() - began >= secs(8));

        let began = cluster.elapsed();
        first.hold(secs(30)).await?;
        second.permit().await?;
        assert!(cluster.elapsed() - began >= secs(30));
        Ok(())
    });
}

#[test]
fn a_rate_must_be_declared_with_one_limit() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        assert_eq!(supervisor.node().shared_rate("fax").unwrap_err(), RateError::Undeclared("fax".into()));

        let scope = supervisor.node().scope("faxes").shared_rate("fax", RateLimit::new(1, secs(1)));
        let refused = scope.shared_rate("fax", RateLimit::new(2, secs(1))).join().await;
        let Err(JoinScopeError::InvalidRate { name, reason, .. }) = refused else { panic!("{refused:?}") };
        assert_eq!(name, Arc::from("fax"));
        assert!(!reason.is_empty());
        Ok(())
    });
}
