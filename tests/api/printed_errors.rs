//! What a `main` prints that returns an error.

use haulout::{BoxError, ChildSpec, Config, JoinScopeError, Key, Node, ServeError, Store, StoreError, Unavailable};

/// Goal: the `Debug` text, which `main` prints, has the message with its advice. Method: the mistakes of a first program.
#[tokio::test]
async fn an_error_of_the_start_is_printed_with_its_message() -> Result<(), BoxError> {
    let node = Node::builder(Config::default()).start().await?;
    let errors: [BoxError; 9] = [
        Node::builder(Config { bind: node.addr(), ..Config::default() }).start().await.unwrap_err().into(),
        Node::builder(Config { cluster: String::new(), ..Config::default() }).start().await.unwrap_err().into(),
        "password".parse::<Key>().unwrap_err().into(),
        Store::connect("mysql://db").await.unwrap_err().into(),
        node.scope("").join().await.unwrap_err().into(),
        ChildSpec::raw("", "kind", "").unwrap_err().into(),
        JoinScopeError::from(StoreError::Timeout).into(),
        ServeError::from(Unavailable::Store).into(),
        Unavailable::Refused.into(),
    ];
    for error in errors {
        assert!(format!("{error:?}").contains(&error.to_string()), "{error:?}");
    }
    assert!(format!("{:?}", Unavailable::Refused).starts_with("Refused ("));
    Ok(())
}
