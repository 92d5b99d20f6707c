//! Changing the type of a child between two versions of a service.

use haulout::{BoxError, Child, ChildContext, ChildSpec, Outcome, Restart, SpecError};
use serde::{Deserialize, Serialize};

use super::fixture::{SCOPE, node, soon};

#[derive(Serialize, Deserialize)]
struct Before {
    to: String,
    retries: u32,
    removed: bool,
}

impl Child for Before {
    const KIND: &'static str = "mailer";

    async fn run(self, _: ChildContext) -> Result<(), BoxError> {
        Ok(())
    }
}

/// The same with another kind name, and with fields that are reordered, renamed, removed and added.
#[derive(Serialize, Deserialize)]
struct After {
    retries: u32,
    #[serde(alias = "to")]
    recipient: String,
    #[serde(default)]
    extra: serde_json::Value,
    #[serde(skip)]
    relay: &'static str,
}

impl Child for After {
    const KIND: &'static str = "sender";
    const FORMER_KINDS: &'static [&'static str] = &["mailer"];

    async fn run(self, _: ChildContext) -> Result<(), BoxError> {
        Err(format!("{} {} {} {}", self.recipient, self.retries, self.extra, self.relay).into())
    }
}

/// The child reports its fields as its error.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_version_runs_the_children_of_the_old_one() {
    let scope = node("arguments", None).await.scope(SCOPE).kind_with(|child: &mut After| child.relay = "smtp");
    let supervisor = scope.join().await.unwrap();
    let spec = ChildSpec::new("old", &Before { to: "ops".into(), retries: 3, removed: true }).unwrap();
    supervisor.start_child(spec.restart(Restart::Temporary)).await.unwrap();
    assert_eq!(soon(supervisor.child("old").ended()).await, Ok(Some(Outcome::Error("ops 3 null smtp".into()))));
}

#[test]
fn arguments_can_be_read_from_a_spec() {
    let extra = serde_json::json!({ "priority": [1, "high"] });
    let child = After { retries: 1, recipient: "ops".into(), extra: extra.clone(), relay: "" };
    assert_eq!(ChildSpec::new("new", &child).unwrap().child::<After>().unwrap().extra, extra);
    let empty = ChildSpec::raw("empty", "sender", "").unwrap();
    assert!(matches!(empty.child::<After>(), Err(SpecError::Deserialize(_))));
}
