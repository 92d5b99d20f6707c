use std::time::Duration;

use haulout::testing::{Host, seeds};
use haulout::{BoxError, Supervisor};

use crate::account::{Account, Balance, Deposit, Transfer};

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("bank").await?.actor::<Account>().join().await?)
}

#[test]
fn no_transfer_is_lost_or_doubled() {
    seeds(5, async |cluster| {
        cluster.start(3, service).await?;
        let bank = cluster.client("bank").await?;
        let (alice, bob) = (bank.actor::<Account>("alice"), bank.actor::<Account>("bob"));
        alice.call(Deposit { cents: 100 }).await?;

        let transfers = async {
            for key in 0..20 {
                while alice.call(Transfer { to: "bob".into(), cents: 1 }).key(key).await.is_err() {
                    cluster.advance(Duration::from_secs(1)).await;
                }
                cluster.advance(Duration::from_secs(1)).await;
            }
        };
        tokio::join!(cluster.chaos(Duration::from_secs(20)), transfers);

        cluster.skip(Duration::from_hours(1)).await; // delivers the messages that wait for a retry
        assert_eq!((alice.call(Balance {}).await?, bob.call(Balance {}).await?), (80, 20));
        Ok(())
    });
}
