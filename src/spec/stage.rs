//! The order in which a leaving node gives its children away: how a spec names its place in it.

use super::options::{LEAVE_STAGE, option_in};
use super::{ChildSpec, Spec};
use crate::error::SpecError;

/// The stage that a text names, written as this node would write it: equal stages have to be equal specs.
fn read(text: &str) -> Option<i8> {
    text.parse().ok().filter(|stage: &i8| *stage != 0 && stage.to_string() == text)
}

/// Why the value of the option can't be one, if so.
pub(super) fn stage_error(spec: &Spec) -> Option<SpecError> {
    let text = option_in(&spec.node_selector, LEAVE_STAGE).filter(|text| read(text).is_none())?;
    Some(SpecError::LeaveStage { text: text.into() })
}

impl Spec {
    /// The stage at which a leaving node gives the child away, 0 unless it has another one: see [`ChildSpec::leave_stage`].
    pub fn leave_stage(&self) -> i8 {
        option_in(&self.node_selector, LEAVE_STAGE).and_then(read).unwrap_or(0)
    }
}

impl ChildSpec {
    /// Sets at which stage a node that leaves (`Node::leave`) gives the child away: the lowest stage first, and 0 for all that
    /// have no other one. Default: 0.
    ///
    /// For children that need others on their node, such as consumers that write through one connection: with -1 they go before it,
    /// or with 1 it goes after them. A stage begins when all children of the stages before have ended on the leaving node and run
    /// elsewhere, or were stopped because no other node can run them. Until then its own children go on as if nothing had happened.
    ///
    /// - The order is that of all children of the leaving node, whatever their scopes. Starts, failovers, and moves to a node that joins
    ///   have no order.
    /// - Each stage may hold up the next ones for its equal share of the time that is left of `leave_timeout`: with two stages and the
    ///   default of 10 s that is 5 s. So a child that does not end, or starts nowhere else, does not keep the others.
    /// - When `leave_timeout` is over, all that still run are told to stop at once.
    /// - Nodes of version 0.1.0 do not run children of a stage other than 0.
    ///
    /// What it costs: some milliseconds for each stage of a leave, and nothing where all children of a node have the same. A stage
    /// other than 0 counts as one of the 8 labels of the node selector, and is found there under `haulout:leave-stage`.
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
    /// [`SpecError::NodeSelector`] if the labels of the node selector leave no room for it.
    pub fn leave_stage(self, stage: i8) -> Result<Self, SpecError> {
        let text = (stage != 0).then(|| stage.to_string());
        self.with_option(LEAVE_STAGE, text.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> ChildSpec {
        ChildSpec::raw("id", "kind", "").unwrap()
    }

    /// Goal: every stage comes back, and 0 is the same as none. Method: all of them, each set over another one.
    #[test]
    fn stages_are_kept() {
        for stage in i8::MIN..=i8::MAX {
            let child = spec().leave_stage(7).unwrap().leave_stage(stage).unwrap();
            assert_eq!(child.spec().leave_stage(), stage);
            assert_eq!(child == spec(), stage == 0, "{stage}");
        }
    }

    /// Goal: a stage, a group and labels do not get in each other's way. Method: all three, in two orders.
    #[test]
    fn a_stage_stands_beside_a_group_and_labels() {
        let one = spec().leave_stage(-1).unwrap().in_group("a").unwrap().node_selector([("zone", "b")]).unwrap();
        let other = spec().node_selector([("zone", "b")]).unwrap().in_group("a").unwrap().leave_stage(-1).unwrap();
        assert_eq!(one, other);
        assert_eq!((one.spec().leave_stage(), one.spec().group()), (-1, Some("a")));
        assert!(one.spec().selects(&[("zone".into(), "b".into())]) && !one.spec().selects(&[]));
        assert!(one.spec().fits(spec().in_group("a").unwrap().node_selector([("zone", "b")]).unwrap().spec()));
        assert!(!one.spec().fits(spec().in_group("a").unwrap().spec()));
    }

    /// Goal: what was saved or written by hand is read or refused, and what another version may send harms nobody.
    #[test]
    fn a_saved_stage_is_checked() {
        let one = spec().leave_stage(-128).unwrap();
        assert_eq!(ChildSpec::from_parts("id", one.spec().clone()), Ok(one));
        for text in ["", "0", "+1", "01", "128", "first"] {
            let forged = Spec { node_selector: Box::new([(LEAVE_STAGE.into(), text.into())]), ..spec().spec };
            assert_eq!(forged.leave_stage(), 0, "{text}");
            assert_eq!(ChildSpec::from_parts("id", forged), Err(SpecError::LeaveStage { text: text.into() }));
        }
    }
}
