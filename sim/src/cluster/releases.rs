//! Nodes that play an earlier release.
//!
//! Such a node runs today's code with the capabilities of its release. So it tests how today's nodes behave beside it, and not the old code.

use haulout::proto::crdt::{Capabilities, Capability};
use haulout::proto::{Rule, Rules};

use super::Cluster;
use crate::NodeIdx;

/// The label of a node that names its release, such as `0.1.6`.
pub(crate) const RELEASE_LABEL: &str = "@release";

/// Returns the patch number of an earlier release. 0.1.0 differs in more than capabilities, so it has the event `deploy` instead.
pub(crate) fn parse_release(release: &str) -> Result<u8, String> {
    let mut patches = (1..=u8::MAX).take_while(|patch| Capabilities::of_release(*patch).is_some());
    let patch = patches.find(|patch| release == format!("0.1.{patch}"));
    patch.ok_or_else(|| format!("{RELEASE_LABEL} must be an earlier release from 0.1.1 on, not {release:?}"))
}

impl Cluster {
    fn release_of(&self, node: NodeIdx) -> Option<u8> {
        let release = self.slots[node.0].options.labels.get(RELEASE_LABEL)?;
        // Otherwise a script with a typo would pass without any older node.
        Some(parse_release(release).unwrap_or_else(|error| panic!("{error}")))
    }

    /// Whether a node plays a release that lacks a capability.
    fn lacks(&self, node: NodeIdx, capability: Capability) -> bool {
        let capabilities = self.release_of(node).and_then(Capabilities::of_release);
        capabilities.is_some_and(|capabilities| !capabilities.has(capability))
    }

    /// Whether any node plays a release that lacks a capability.
    pub(crate) fn has_node_without(&self, capability: Capability) -> bool {
        (0..self.slots.len()).any(|node| self.lacks(NodeIdx(node), capability))
    }

    /// Returns the rules for the next process of a node.
    pub(super) fn rules_of(&self, node: NodeIdx) -> Rules {
        let Some(patch) = self.release_of(node) else { return self.options.sabotage };
        let rules = self.options.sabotage.as_release(patch);
        if self.lacks(node, Capability::Overrides) { rules.and(Rule::UpdatesKeepSuspensions) } else { rules }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeOptions, Options, Scenario, Settings, run_with_cases};

    /// Returns a scenario in which a child keeps ending its process, and a node crashes during its second pause.
    fn killer_beside(release: &str) -> String {
        format!(
            "duration = '130s'
            config.profile = 'lan'
            events = [
                {{ at = '5s', do = 'start', id = 'hog', on = 'node-0', spec.args = 'ends-process:1000 down-for:10000' }},
                {{ at = '60s', do = 'down', node = 'node-1', for = '3s' }},
            ]
            [cluster]
            count = 0
            seeds = 3
            nodes = [{{ name = 'node-0' }}, {{ name = 'node-1' }}, {{ name = 'node-2', labels.'@release' = '{release}' }}]"
        )
    }

    /// Goal: the quarantine works beside 0.1.6, by the rules of that release. Method: the same run beside the releases around it, of which
    /// 0.1.5 has no quarantine, and 0.1.7 takes a conviction back after the crash.
    #[test]
    fn a_killer_is_quarantined_beside_0_1_6() {
        let without_quarantine: Scenario = killer_beside("0.1.5").parse().expect("a scenario");
        assert_eq!(without_quarantine.run().verdict.broken(), Some("killers-are-contained"));

        let [strict, lenient] = ["0.1.6", "0.1.7"].map(|release| {
            let scenario: Scenario = killer_beside(release).parse().expect("a scenario");
            let (ran, cases) = run_with_cases(&scenario, Settings::default());
            ran.assert_passed();
            assert!(cases.of("killers-are-contained").judged > 0, "{release}");
            ran.cluster.ended_by_children.len()
        });
        assert!(strict < lenient, "it has ended {strict} processes beside 0.1.6, and {lenient} beside 0.1.7");
    }

    #[test]
    fn a_scenario_with_a_wrong_release_is_refused() {
        for wrong in ["", "6", "v0.1.6", "0.1.06", "0.1.6 ", "0.1.0", "0.1.262", env!("CARGO_PKG_VERSION")] {
            let error = killer_beside(wrong).parse::<Scenario>().expect_err(wrong);
            assert_eq!(error.to_string(), format!("@release must be an earlier release from 0.1.1 on, not {wrong:?}"));
        }
    }

    #[test]
    #[should_panic(expected = "@release must be an earlier release")]
    fn a_script_with_a_wrong_release_panics() {
        let labels = [(RELEASE_LABEL.into(), "0.16".into())].into();
        let mut cluster = Cluster::new(Options::default());
        cluster.add_node_with("a", NodeOptions { labels, ..cluster.node_options() });
    }
}
