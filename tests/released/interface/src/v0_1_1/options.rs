//! The options of a child: groups, staying, early `init`, waiting for a node, and leave stages.

use std::time::Duration;

use haulout::{ChildSpec, GROUP_CHILDREN_MAX, NODE_WAIT_MAX, SpecError, Which};

use super::fixture::{account, bank};
use crate::service::LONG;

fn options(spec: &ChildSpec) -> (Option<&str>, bool, bool, Option<Duration>, i8) {
    let spec = spec.spec();
    (spec.group(), spec.stays(), spec.inits_first(), spec.waits_for_node(), spec.leave_stage())
}

#[test]
fn options_are_kept_in_the_spec() -> Result<(), SpecError> {
    let wait = Duration::from_secs(5);
    assert_eq!(options(&account("a", 0)), (None, false, false, None, 0));
    assert_eq!(options(&account("a", 0).in_group("heavy")?), (Some("heavy"), false, false, None, 0));
    let spec = account("a", 0).staying()?.init_first()?.wait_for_node(wait)?.leave_stage(-1)?;
    assert_eq!(options(&spec), (None, true, true, Some(wait), -1));
    assert_eq!(ChildSpec::from_parts("a", spec.spec().clone())?, spec);
    Ok(())
}

#[test]
fn options_have_limits_that_do_not_shrink() {
    const CHILDREN: usize = GROUP_CHILDREN_MAX;
    const WAIT: Duration = NODE_WAIT_MAX;
    const { assert!(CHILDREN >= 256 && WAIT.as_secs() >= 3_600) };
    assert!(account("a", 0).wait_for_node(WAIT).is_ok());
    assert!(matches!(account("a", 0).wait_for_node(2 * WAIT), Err(SpecError::NodeWait { .. })));
    assert_eq!(account("a", 0).in_group(""), Err(SpecError::GroupLength { len: 0 }));
}

#[tokio::test(flavor = "multi_thread")]
async fn children_with_options_run() -> Result<(), haulout::BoxError> {
    let supervisor = bank("options").await;
    let specs = [
        account("a", 0).staying()?,
        account("b", 0).in_group("heavy")?,
        account("c", 0).init_first()?.wait_for_node(LONG)?.leave_stage(1)?,
    ];
    for spec in &specs {
        supervisor.start_child(spec.clone()).running(LONG).await?;
    }
    let children = supervisor.which_children(Which::Global).await?;
    assert_eq!(children.iter().map(|child| child.stays).collect::<Vec<_>>(), [true, false, false]);
    assert_eq!(supervisor.specs(Which::Local).await?, specs);
    Ok(supervisor.node().leave().await?)
}
