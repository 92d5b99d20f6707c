//! An idle scope finds a message from SQL at once, for a cost that grows neither with its nodes nor with the node's scopes, and falls
//! after a minute. A backlog is moved in large steps while that delays no other kind.

use std::assert_matches;
use std::time::Duration;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::messages::OutsideMessage;
use haulout::testing::{Cluster, Host, TestNode};
use haulout::{BoxError, Supervisor};
use serde::{Deserialize, Serialize};

use crate::{millis, secs, seeds};

#[derive(Default, Serialize, Deserialize)]
struct Order {
    payments: u64,
}

#[derive(Serialize, Deserialize)]
struct Paid {}

haulout::impl_request!(Paid as "paid" => ());

impl Actor for Order {
    const KIND: &'static str = "order";
    type Requests = (Paid,);
}

impl Handle<Paid> for Order {
    async fn handle(&mut self, _: Paid, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.payments += 1;
        Ok(())
    }
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("shop").await?.actor::<Order>().outside_messages().join().await?)
}

fn payments(cluster: &Cluster) -> Result<u64, BoxError> {
    Ok(cluster.store().saved::<Order>("order/42")?.unwrap_or_default().payments)
}

/// Sends messages to an idle scope as SQL would. Returns the longest time until one was handled and saved.
async fn longest_delay(cluster: &Cluster) -> Result<Duration, BoxError> {
    let messages = cluster.store().handle().messages(&cluster.config().cluster, "shop");
    let mut longest = Duration::ZERO;
    for turn in 0..4 {
        cluster.advance(millis(2_000 + turn * 263)).await;
        let before = payments(cluster)?;
        messages.send(OutsideMessage::json("order", "42", "paid", "{}")?).await?;
        let mut delay = Duration::ZERO;
        while payments(cluster)? == before && delay < secs(5) {
            cluster.advance(millis(5)).await;
            delay += millis(5);
        }
        // The first message may have to start the actor.
        if turn > 0 {
            longest = longest.max(delay);
        }
    }
    Ok(longest)
}

/// Returns how many requests each running node makes in two idle seconds.
async fn idle_requests(cluster: &Cluster) -> Result<Vec<u64>, BoxError> {
    let mut counts = Vec::new();
    cluster.advance(secs(3)).await;
    let nodes = Vec::from_iter(cluster.nodes().into_iter().filter(TestNode::is_running));
    for node in &nodes {
        counts.push(node.supervisor().node().stats().await?.store_requests);
    }
    cluster.advance(secs(2)).await;
    for (count, node) in counts.iter_mut().zip(&nodes) {
        *count = node.supervisor().node().stats().await?.store_requests - *count;
    }
    Ok(counts)
}

/// Returns the position of the one node that checks, among the running ones.
async fn checker(cluster: &Cluster) -> Result<usize, BoxError> {
    let counts = idle_requests(cluster).await?;
    let busy = Vec::from_iter((0..counts.len()).filter(|at| counts[*at] > 20));
    assert!(busy.len() == 1 && counts[busy[0]] < 100, "{counts:?}");
    Ok(busy[0])
}

#[test]
fn one_node_with_the_kind_checks_and_another_takes_over() {
    seeds(1, async |cluster| {
        cluster.start(2, async |host: Host| Ok(host.scope("shop").await?.join().await?)).await?;
        cluster.start(3, service).await?;
        let first = checker(&cluster).await?;
        assert!(first >= 2 && longest_delay(&cluster).await? <= millis(50));

        cluster.nodes()[first].crash();
        checker(&cluster).await?;
        assert!(longest_delay(&cluster).await? <= millis(50));
        Ok(())
    });
}

#[test]
fn another_node_checks_while_the_first_is_cut_off_from_the_store() {
    seeds(1, async |cluster| {
        cluster.start(2, service).await?;
        let first = checker(&cluster).await?;
        cluster.store().cut_off(&cluster.nodes()[first]);
        cluster.advance(secs(20)).await;
        assert!(longest_delay(&cluster).await? <= millis(50));
        Ok(())
    });
}

#[test]
fn a_scope_without_messages_from_outside_makes_no_checks() {
    seeds(1, async |cluster| {
        cluster.start(1, async |host: Host| Ok(host.scope("shop").await?.actor::<Order>().join().await?)).await?;
        assert_matches!(idle_requests(&cluster).await?[..], [0..10]);
        Ok(())
    });
}

#[test]
fn with_a_long_interval_the_polls_find_the_messages() {
    seeds(1, async |cluster| {
        let service = async |host: Host| {
            let scope = host.scope("shop").await?.actor::<Order>();
            let scope = scope.outside_messages().outside_check_interval(Duration::from_mins(1));
            Ok(scope.join().await?)
        };
        cluster.start(1, service).await?;
        assert_matches!(idle_requests(&cluster).await?[..], [0..10]);
        assert!((millis(100)..millis(1_100)).contains(&longest_delay(&cluster).await?));
        Ok(())
    });
}

const SCOPES: u64 = 4;

/// Joins the scope `shop`, and more at different moments.
async fn many_scopes(host: Host) -> Result<Supervisor, BoxError> {
    let shop = service(host.clone()).await?;
    for number in 1..SCOPES {
        tokio::time::sleep(millis(7)).await;
        let scope = shop.node().scope(&*format!("tenant-{number}")).store(host.store());
        scope.actor::<Order>().outside_messages().join().await?;
    }
    Ok(shop)
}

/// What the renewals and the polls of one scope add to [`idle_requests`].
const BESIDE_CHECKS: u64 = 4;

#[test]
fn one_check_serves_all_scopes_of_a_node() {
    for delay in [0, 20] {
        seeds(1, async |cluster| {
            cluster.start(1, many_scopes).await?;
            cluster.store().slow(millis(delay));
            let checks = idle_requests(&cluster).await?[0] - SCOPES * BESIDE_CHECKS;
            assert!((25..=80).contains(&checks), "{checks}");
            assert!(longest_delay(&cluster).await? <= millis(50 + 6 * delay));
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn quiet_scopes_share_the_checks_of_one_that_has_messages() {
    seeds(1, async |cluster| {
        cluster.start(1, many_scopes).await?;
        cluster.advance(secs(62)).await;
        let checks = idle_requests(&cluster).await?[0] - SCOPES * BESIDE_CHECKS;
        assert!((7..=9).contains(&checks), "{checks}");

        assert!(longest_delay(&cluster).await? <= millis(50));
        let checks = idle_requests(&cluster).await?[0] - SCOPES * BESIDE_CHECKS;
        assert!((50..=80).contains(&checks), "{checks}");
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn checks_slow_down_after_a_minute_until_the_next_message() {
    seeds(1, async |cluster| {
        cluster.start(1, service).await?;
        for _ in 0..2 {
            cluster.advance(secs(48)).await;
            assert!(idle_requests(&cluster).await?[0] > 50);
            cluster.advance(secs(8)).await;
            assert_matches!(idle_requests(&cluster).await?[0] - BESIDE_CHECKS, 7..=9);
            // It does not count the first message.
            assert!(longest_delay(&cluster).await? <= millis(50));
        }
        Ok(())
    });
}

/// Method: a node that sends a message moves it at once, so a slow check seldom sees it wait.
#[test]
#[ignore = "slow"]
fn a_message_that_another_node_moves_ends_the_slow_checks() {
    seeds(3, async |cluster| {
        cluster.start(2, service).await?;
        let first = checker(&cluster).await?;
        cluster.advance(secs(60)).await;
        assert!(idle_requests(&cluster).await?[first] < 15);

        cluster.nodes()[1 - first].supervisor().actor::<Order>("42").send(Paid {}).await?;
        assert_eq!(checker(&cluster).await?, first);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn an_explicit_interval_never_slows_down() {
    seeds(1, async |cluster| {
        let service = async |host: Host| {
            let scope = host.scope("shop").await?.actor::<Order>();
            Ok(scope.outside_messages().outside_check_interval(millis(25)).join().await?)
        };
        cluster.start(1, service).await?;
        cluster.advance(secs(70)).await;
        assert!(idle_requests(&cluster).await?[0] > 50);
        Ok(())
    });
}

/// Sends a backlog for much later to a slow store. Returns the most messages that one move has taken after the first.
async fn largest_move(cluster: &Cluster, has_other_kind: bool) -> Result<u64, BoxError> {
    const COUNT: usize = 22_000;
    cluster.start(1, service).await?;
    let node = cluster.nodes()[0].supervisor().node().clone();
    let messages = cluster.store().handle().messages(&cluster.config().cluster, "shop");
    let later = cluster.now() + secs(3_600);
    let message = |kind| OutsideMessage::json(kind, "1", "paid", "{}").map(|message| message.at(later));
    cluster.nodes()[0].pause();
    if has_other_kind {
        messages.put_outside(vec![message("other")?]).await?;
    }
    messages.put_outside(vec![message("order")?; COUNT]).await?;
    cluster.store().slow(millis(100));
    cluster.nodes()[0].resume();

    let mut sizes = Vec::new();
    let mut moved = 0;
    while sizes.len() < 3 {
        cluster.advance(millis(20)).await;
        let total = node.stats().await?.outside_messages_moved;
        if total > moved {
            sizes.push(total - moved);
        }
        moved = total;
    }
    Ok(sizes[1].max(sizes[2]))
}

#[test]
fn moves_are_large_unless_another_kind_has_just_had_a_message() {
    for (has_other_kind, expected) in [(false, 10_000), (true, 1_000)] {
        seeds(1, async |cluster| {
            assert_eq!(largest_move(&cluster, has_other_kind).await?, expected);
            Ok(())
        });
    }
}
