//! `haulout handlers`, and handlers in `describe`.

use crate::bank;

use crate::guide::follow;

#[tokio::test]
async fn failing_handlers_are_counted_and_their_errors_shown() {
    let cluster = bank::start(&["node-a"], 0).await;
    let phrases = ["ERRORS PANICS ABORTS", "(100.0%) 0 0", "account open 1 0 0 0", r"cannot book \u{1b}[31m (in"];
    follow(&cluster, "haulout handlers").await.expect(0, &phrases);
    let error = r#"last handler error cannot book \u{1b}[31m (in "credit" on node-a"#;
    cluster.run("haulout describe account/bob").await.expect(0, &[error]);
    let credit = cluster.json("haulout handlers").await["scopes"][0]["handlers"][0].take();
    assert_eq!((&credit["request"], &credit["errors"]), (&"credit".into(), &credit["calls"]));
    assert_eq!(cluster.json("haulout describe account/bob").await["handler_error"]["text"], "cannot book \x1b[31m");
}
