//! Calls with a key, and messages from outside.

use haulout::actor::{SendToActor, SqlMessage};
use haulout::messages::{MessageError, OutsideMessage, SendError, StoredKey};
use haulout::testing::{Host, seeds};
use haulout::{BoxError, CallError, ChildId, Supervisor, Undelivered};

use super::fixture::{Order, PAYMENTS, Pay, SCOPE, options, paid, secs, service};

#[test]
fn a_repeated_call_gets_the_first_reply_until_its_key_expires() {
    seeds(1, async |cluster| {
        cluster.start(1, service).await?;
        let order = cluster.client(SCOPE).await?.actor::<Order>(1);
        assert_eq!(order.call(Pay { cents: 5 }).key("a").await?, 5);
        assert_eq!(order.call(Pay { cents: 7 }).key(2).await?, 12);
        assert_eq!(order.call(Pay { cents: 5 }).key("a").await?, 5);
        let other = order.call(Pay { cents: 6 }).key("a").await;
        assert!(matches!(other, Err(CallError::Undelivered(Undelivered::Refused(_)))), "{other:?}");

        cluster.skip(secs(7_200)).await;
        let order = cluster.client(SCOPE).await?.actor::<Order>(1);
        assert_eq!(order.call(Pay { cents: 5 }).key("a").await?, 17);
        Ok(())
    });
}

#[test]
fn a_message_from_outside_arrives_once_when_it_is_due() {
    seeds(1, async |cluster| {
        let order = cluster.start(1, service).await?[0].supervisor().actor::<Order>(1);
        let first: SendToActor = order.send(Pay { cents: 1 }).key("a").metadata("tenant", "north").within(secs(9));
        first.await?;
        cluster.client(SCOPE).await?.actor::<Order>(1).send(Pay { cents: 1 }).key("a").await?;
        order.send(Pay { cents: 2 }).at(cluster.now() + secs(5)).await?;
        assert_eq!(order.send(Pay { cents: 4 }).key("").await, Err(SendError::Message(MessageError::Key { len: 0 })));
        cluster.advance(secs(2)).await;
        assert_eq!(paid(&cluster, "1"), [1]);
        assert_eq!(cluster.store().rows("order/1", PAYMENTS)[0].1.metadata, ["tenant=north"]);
        cluster.advance(secs(5)).await;
        assert_eq!(paid(&cluster, "1"), [1, 2]);
        assert_eq!(cluster.unhandled(), Vec::<String>::new());
        Ok(())
    });
}

#[test]
fn a_failed_delivery_is_overtaken() {
    seeds(1, async |cluster| {
        let order = cluster.start(1, service).await?[0].supervisor().actor::<Order>(1);
        cluster.fail_next_delivery::<Pay>("order/1");
        order.send(Pay { cents: 1 }).await?;
        order.send(Pay { cents: 2 }).await?;
        cluster.advance(secs(5)).await;
        assert_eq!(paid(&cluster, "1"), [2, 1]);
        Ok(())
    });
}

#[test]
fn nothing_is_sent_to_a_scope_that_has_not_opted_in() {
    async fn closed(host: Host) -> Result<Supervisor, BoxError> {
        Ok(host.scope(SCOPE).await?.actor_with::<Order>(options()).join().await?)
    }
    seeds(1, async |cluster| {
        let order = cluster.start(1, closed).await?[0].supervisor().actor::<Order>(1);
        assert_eq!(order.send(Pay { cents: 1 }).await, Err(SendError::NotOptedIn));
        Ok(())
    });
}

/// Method: a waiting message and a key are copied from order 1 to order 2. The key then drops the message that is sent with it.
#[test]
fn an_operator_copies_keys_and_waiting_messages() {
    seeds(1, async |cluster| {
        let order = cluster.start(1, service).await?[0].supervisor().actor::<Order>(1);
        order.send(Pay { cents: 1 }).key("a").await?;
        cluster.advance(secs(1)).await;
        cluster.leave_all().await?;
        let messages = cluster.store().handle().messages(&cluster.config().cluster, SCOPE);
        let id = ChildId::new("order/1")?;
        let other = ChildId::new("order/2")?;

        messages.send(OutsideMessage::json("order", "1", "pay", r#"{"cents": 2}"#)?.at(cluster.now())).await?;
        let [waiting]: [OutsideMessage; 1] = messages.outside(None).await?.try_into().unwrap();
        assert_eq!((waiting.to(), waiting.name()), (&id, "pay"));
        assert_eq!(waiting.decode::<Pay>().map(|pay| pay.cents), Some(2));
        assert!(waiting.sent().is_some_and(|sent| sent <= cluster.now() + secs(1)));
        assert!(messages.outside(Some(&waiting)).await?.is_empty());
        let copy = OutsideMessage::from_bytes(other.clone(), &waiting.to_bytes()).unwrap();
        messages.put_outside(vec![copy]).await?;

        let [key]: [StoredKey; 1] = messages.keys_from(&id).await?.try_into().unwrap();
        assert_eq!(key.to(), &id);
        assert!(messages.keys(Some(&key)).await?.is_empty());
        let copy = StoredKey::from_bytes(other, &key.to_bytes()).unwrap();
        assert_eq!(messages.put_keys(vec![copy]).await?, 1_usize);
        messages.send(OutsideMessage::json("order", "2", "pay", r#"{"cents": 1}"#)?.with_key("a")?).await?;

        cluster.restart_stopped().await?;
        cluster.advance(secs(3)).await;
        assert_eq!(paid(&cluster, "1"), [1, 2]);
        assert_eq!(paid(&cluster, "2"), [2]);
        Ok(())
    });
}

/// The tests of `operator/` execute such statements.
#[test]
fn a_typed_request_becomes_a_statement_with_one_parameter() {
    let message = || SqlMessage::<Order>::new(SCOPE, 42, Pay { cents: 5 });
    let full = message().key(7).at(std::time::SystemTime::UNIX_EPOCH).cluster("east").schema("own");
    let (postgres, parameter): (String, String) = full.to_postgres().unwrap();
    assert!(postgres.contains("own") && postgres.contains("$1") && !postgres.contains("$2"), "{postgres}");
    assert!(parameter.contains("east"), "{parameter}");
    let (sqlite, _): (String, String) = full.to_sqlite().unwrap();
    assert!(sqlite.contains("?1") && !sqlite.contains("?2"), "{sqlite}");
    assert_eq!(message().key("").to_postgres(), Err(MessageError::Key { len: 0 }));
}
