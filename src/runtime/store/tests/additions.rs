//! Kinds, probes and erasing, and the installation of the additions to the schema.

use std::assert_matches;

use tokio::task::JoinSet;

use super::messages::setting_alarm;
use super::support::*;
use crate::error::StoreError;
use crate::proto::store::{Answer, Erased, Grant, Load, Loaded, Operation, Save, Saved};
use crate::runtime::store::{Store, schema};

super::for_each_back_end!(
    a_kind_follows_new_tokens_and_goes_with_its_state,
    a_kind_that_was_recorded_with_another_token_is_unknown,
    no_load_gets_a_state_that_another_kind_is_saving,
    an_erased_state_cannot_be_saved_again,
    a_probe_leaves_no_trace,
    simultaneous_connections_extend_a_released_schema,
    later_additions_are_accepted,
    the_restore_of_an_old_backup_is_followed_by_a_new_installation,
    a_tool_follows_the_restore_of_an_old_backup_and_its_migration,
);

fn as_wish_list(id: &str, run: u64) -> Vec<Load> {
    vec![Load { other_kinds: [kind("cart")].into(), ..first_load(id, run) }]
}

async fn a_kind_follows_new_tokens_and_goes_with_its_state(place: Place) {
    let scope = place.connect().await;
    let session = scope.open().await;
    let first = scope.save_cart("a", 1).await;
    assert_eq!(scope.load_all(as_wish_list("a", 2)).await, [Loaded::OtherKind]);
    assert_eq!(scope.save("a", first, 2, b"a refused load supersedes no run").await, Saved::Done);
    scope.load("a", 3).await;
    assert_eq!(scope.kind("a").await, Some(kind("cart")));
    let Grant::Token(token) = scope.acquire(session, 1, "a").await else { panic!("no grant") };
    assert_eq!(scope.kind("a").await, Some(kind("cart")));

    let delete = Save { key: key("a"), token, number: 1, state: None, kind: Some(kind("cart")) };
    scope.run(Operation::Save(vec![delete])).await.unwrap();
    assert_eq!(scope.erase("b", scope.save_cart("b", 1).await).await, Erased::Done);
    assert_eq!(place.number("SELECT count(*) FROM @state_kinds").await, 0);
}

/// Method: the slot gets a new token that does not carry the kind over, as in the data of 0.1.2.
async fn a_kind_that_was_recorded_with_another_token_is_unknown(place: Place) {
    let scope = place.connect().await;
    scope.save_cart("a", 1).await;
    place.sql("UPDATE @slots SET token = token + 1").await;
    assert_eq!(scope.kind("a").await, None);
    assert_matches!(scope.load_all(as_wish_list("a", 3)).await[..], [Loaded::State(_, Some(_))]);
    assert_eq!(scope.kind("a").await, None);
    scope.save_cart("a", 4).await;
    assert_eq!(scope.kind("a").await, Some(kind("cart")));
}

/// Method: the first save of a cart races with the load of a wish list, 100 times.
async fn no_load_gets_a_state_that_another_kind_is_saving(place: Place) {
    let cart = place.connect().await;
    let list = place.connect().await;
    for id in (0..100).map(|n| n.to_string()) {
        let (token, _) = cart.load(&id, 1).await;
        let (saved, loaded) = tokio::join!(cart.run(cart_save(&id, token)), list.load_all(as_wish_list(&id, 2)));
        assert!(saved.is_ok() && !matches!(loaded[0], Loaded::State(_, Some(_))), "{saved:?} {loaded:?}");
    }
}

async fn an_erased_state_cannot_be_saved_again(place: Place) {
    let scope = place.connect().await;
    let token = scope.save_cart("a", 1).await;
    let own = scope.open().await;
    let other = scope.open().await;
    assert_eq!(scope.erase("a", 0).await, Erased::Token(token));
    assert_eq!((scope.erase("a", token).await, scope.erase("a", token).await), (Erased::Done, Erased::Done));
    assert_eq!(scope.save("a", token, 2, b"late").await, Saved::Superseded);
    assert_eq!(place.number("SELECT count(*) FROM @slots").await, 0);

    let Grant::Token(token) = scope.acquire(own, 1, "a").await else { panic!("no grant") };
    scope.save("a", token, 1, b"exclusive").await;
    assert_eq!(scope.erase("a", token).await, Erased::Done);
    assert_eq!(scope.save("a", token, 2, b"late").await, Saved::Superseded);
    assert_eq!(scope.acquire(other, 1, "a").await, Grant::HeldBy(own));
    assert_eq!(scope.store.saved_states("shop", "bank").get("a").await, Ok(None));
}

async fn a_probe_leaves_no_trace(place: Place) {
    let scope = place.connect().await;
    let probes = (0..6).map(|_| scope.clone()).map(|scope| async move { scope.run(Operation::Probe).await });
    assert!(JoinSet::from_iter(probes).join_all().await.iter().all(|it| matches!(it, Ok(Answer::Done))));
    let counter = if place.is_sqlite() { "store" } else { "counter" };
    let traces =
        format!("SELECT last_token + (SELECT count(*) FROM @slots) + (SELECT count(*) FROM @scopes) FROM @{counter}");
    assert_eq!(place.number(&traces).await, 0);
}

async fn simultaneous_connections_extend_a_released_schema(place: Place) {
    place.restore_with(0).await;
    let stores = JoinSet::from_iter((0..8).map(|_| Store::connect(place.url()))).join_all().await;
    for (at, store) in stores.into_iter().enumerate() {
        let scope = Scope::of(&store.unwrap(), "shop", "bank");
        let id = at.to_string();
        scope.save_cart(&id, 1).await;
        assert_eq!((scope.kind(&id).await, scope.kind("account").await), (Some(kind("cart")), None));
    }
    assert_eq!(place.number("SELECT CAST(version AS bigint) FROM @store").await, 1);
}

async fn later_additions_are_accepted(place: Place) {
    place.connect().await.save_cart("a", 1).await;
    place.sql("UPDATE @schema_additions SET last_addition = 99").await;
    assert_eq!(place.connect().await.kind("a").await, Some(kind("cart")));
    assert_eq!(place.number("SELECT CAST(last_addition AS bigint) FROM @schema_additions").await, 99);
}

/// Method: two stores stay open through the restore. Their first requests come at once, and need the tables of additions.
async fn the_restore_of_an_old_backup_is_followed_by_a_new_installation(place: Place) {
    for additions in 0..schema::ADDITIONS {
        let place = place.another();
        place.restore_with(additions).await;
        let one = place.connect().await;
        let other = place.connect().await;
        place.restore_over(additions).await;

        let (token, _) = tokio::join!(one.save_cart("a", 1), other.put_row("order/9", "1"));
        let last_addition = place.number("SELECT CAST(last_addition AS bigint) FROM @schema_additions").await;
        assert_eq!(last_addition, i64::from(schema::ADDITIONS));
        assert_eq!(other.kind("a").await, Some(kind("cart")));
        assert_eq!(one.lines("order/9", 2).await, ["1"]);
        assert_eq!(one.commit("a", token, 2, setting_alarm("a")).await.saved, Saved::Done);
        assert!(other.messages().await.iter().any(|row| row.to == key("a")));
        assert_eq!(one.load("account", 9).await.1.unwrap(), &b"\x07"[..]);
    }
}

async fn a_tool_follows_the_restore_of_an_old_backup_and_its_migration(place: Place) {
    place.restore_with(0).await;
    place.connect().await;
    let tool = Scope::of(&Store::builder(place.url()).existing_only().connect().await.unwrap(), "shop", "bank");
    place.restore_over(0).await;
    assert_matches!(tool.run(Operation::Probe).await, Err(StoreError::Permission(_)));
    assert!(tool.store.messages("shop", "bank").page(None, None).await.unwrap().is_empty());

    let node = place.connect().await;
    node.commit("a", node.load("a", 1).await.0, 1, setting_alarm("a")).await;
    assert_eq!(tool.messages().await.len(), 1);
    tool.run(Operation::Probe).await.unwrap();
}
