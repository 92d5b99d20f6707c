//! The status of a shared rate, and the end of its hold.

use haulout::admin::{ProblemKind, RateStatus};
use haulout::rates::RateLimit;
use haulout::testing::{Host, seeds};
use haulout::{AdminError, BoxError, Supervisor};

use super::{metric, secs};

const SCOPE: &str = "mail";

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let limit = RateLimit::new(1, secs(2)).burst(3);
    Ok(host.scope(SCOPE).await?.shared_rate("relay", limit).join().await?)
}

#[test]
fn a_long_hold_is_reported_until_an_operator_ends_it() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        let rate = supervisor.node().shared_rate("relay")?;
        rate.hold(secs(3_600)).await?;
        let waiter = tokio::spawn(async move { rate.permit().await });
        cluster.advance(secs(660)).await;

        let status = supervisor.status().await?;
        let rates: Vec<RateStatus> = status.rates();
        let [RateStatus { name, interval, burst, waiting, hold, blocked_for, .. }] = &rates[..] else {
            panic!("{rates:?}")
        };
        assert_eq!((&**name, *interval, *burst, *waiting), ("relay", secs(2), 3_u32, 1_usize));
        assert!(*hold > Some(secs(2_900)), "{hold:?}");
        assert!(*blocked_for >= secs(600), "{blocked_for:?}");
        assert!(status.problems().iter().any(|problem| problem.kind == ProblemKind::Rate));
        assert!(metric(&supervisor, "haulout_rate_hold_seconds", r#"rate="relay""#).await? > 2_900.0);
        assert!(metric(&supervisor, "haulout_rate_blocked_seconds", r#"rate="relay""#).await? >= 600.0);

        let client = cluster.client(SCOPE).await?;
        assert_eq!(client.end_hold("relay").await, Ok(true));
        tokio::time::timeout(secs(30), waiter).await???;
        assert_eq!(supervisor.end_hold("relay").await, Ok(false));
        Ok(())
    });
}

#[test]
fn the_hold_of_an_undeclared_rate_is_not_ended() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        let refused = supervisor.end_hold("fax").await;
        assert!(matches!(refused, Err(AdminError::Refused { .. })), "{refused:?}");
        Ok(())
    });
}
