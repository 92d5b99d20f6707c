//! The option that sets the order in which a leaving node drains its children.

use super::error::SpecError;
use super::options::{LEAVE_STAGE, option_in};
use super::{ChildSpec, Spec};

/// Parses a stage. Only the canonical form is accepted, so that equal stages give equal specs.
fn parse(text: &str) -> Option<i8> {
    text.parse().ok().filter(|stage: &i8| *stage != 0 && stage.to_string() == text)
}

/// Returns the error if the option's value is invalid.
pub(super) fn stage_error(spec: &Spec) -> Option<SpecError> {
    let text = option_in(&spec.node_selector, LEAVE_STAGE).filter(|text| parse(text).is_none())?;
    Some(SpecError::LeaveStage { text: text.into() })
}

impl Spec {
    /// Returns the stage in which a leaving node moves the child, 0 by default. See [`ChildSpec::leave_stage`].
    pub fn leave_stage(&self) -> i8 {
        option_in(&self.node_selector, LEAVE_STAGE).and_then(parse).unwrap_or(0)
    }
}

impl ChildSpec {
    /// Sets the stage in which a leaving node (`Node::leave`) moves the child to another node. Lower stages move first. Default: 0.
    ///
    /// Use this for children that depend on others on their node. For example, if consumers write through one shared writer, give the
    /// consumers stage -1 or the writer stage 1. A stage begins once every child of the earlier stages has ended on the leaving node and
    /// either runs elsewhere or was stopped because no other node can run it. Until then, the children of that stage keep running normally.
    ///
    /// - The order applies to all children of the leaving node, across scopes. Starts, failovers and moves to a joining node are not
    ///   ordered.
    /// - Each stage may delay the following ones by an equal share of the remaining `leave_timeout`: 5 s with two stages and the default of
    ///   10 s. So a child that does not stop, or does not start elsewhere, cannot block the others.
    /// - When `leave_timeout` expires, all remaining children receive the stop signal at once.
    ///
    /// Each stage adds a few milliseconds to a leave. There is no cost if all children of a node have the same stage. A stage other than 0
    /// is stored in the node selector as `haulout:leave-stage` and counts as one of its 8 labels.
    ///
    /// ```
    /// use haulout::ChildSpec;
    ///
    /// let consumer = ChildSpec::raw("consumer-1", "consumer", Vec::new())?.leave_stage(-1)?;
    /// let writer = ChildSpec::raw("writer", "writer", Vec::new())?;
    /// assert!(consumer.spec().leave_stage() < writer.spec().leave_stage());
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    ///
    /// # Errors
    /// [`SpecError::NodeSelector`] if the node selector is full.
    #[doc(alias = "shutdown_order", alias = "drain_order")]
    pub fn leave_stage(self, stage: i8) -> Result<Self, SpecError> {
        let text = (stage != 0).then(|| stage.to_string());
        self.with_option(LEAVE_STAGE, text.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::spec;

    /// Goal: every stage is preserved, and 0 equals no stage. Method: set each stage over a previous one.
    #[test]
    fn stages_are_kept() {
        for stage in i8::MIN..=i8::MAX {
            let child = spec("id").leave_stage(7).unwrap().leave_stage(stage).unwrap();
            assert_eq!(child.spec().leave_stage(), stage);
            assert_eq!(child == spec("id"), stage == 0, "{stage}");
        }
    }

    /// Goal: a stage, a group and labels do not interfere. Method: set all three, in two orders.
    #[test]
    fn a_stage_is_independent_of_the_group_and_labels() {
        let one = spec("id").leave_stage(-1).unwrap().in_group("a").unwrap().node_selector([("zone", "b")]).unwrap();
        let other = spec("id").node_selector([("zone", "b")]).unwrap().in_group("a").unwrap().leave_stage(-1).unwrap();
        assert_eq!(one, other);
        assert_eq!((one.spec().leave_stage(), one.spec().group()), (-1, Some("a")));
        assert!(one.spec().selects(&[("zone".into(), "b".into())]) && !one.spec().selects(&[]));
        assert!(one.spec().fits(spec("id").in_group("a").unwrap().node_selector([("zone", "b")]).unwrap().spec()));
        assert!(!one.spec().fits(spec("id").in_group("a").unwrap().spec()));
    }

    /// Goal: a saved or hand-written stage is validated, and invalid values from another version are harmless.
    #[test]
    fn a_saved_stage_is_checked() {
        let one = spec("id").leave_stage(-128).unwrap();
        assert_eq!(ChildSpec::from_parts("id", one.spec().clone()), Ok(one));
        for text in ["", "0", "+1", "01", "128", "first"] {
            let forged = Spec { node_selector: Box::new([(LEAVE_STAGE.into(), text.into())]), ..spec("id").spec };
            assert_eq!(forged.leave_stage(), 0, "{text}");
            assert_eq!(ChildSpec::from_parts("id", forged), Err(SpecError::LeaveStage { text: text.into() }));
        }
    }
}
