//! Settings that only earlier releases of the simulator had. Scenario files with them still load, cause a warning, and run current nodes.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};

use haulout::proto::Rule;

use super::store::MESSAGES_LABEL;
use super::{Act, STORE_HOST, Scenario, plain, span};

/// The label with which a node played an earlier release.
const RELEASE_LABEL: &str = "@release";

/// The rules that a release had and that have been removed, under all their names.
const REMOVED_RULES: &[&str] = &[
    "AdmissionsSeekRoom",
    "AsksArePaced",
    "BalanceIsPatient",
    "BalanceWaitsForCalm",
    "BoundChildrenAreNotBalanced",
    "BusyAreAskedOnce",
    "CrashedAreSucceeded",
    "DeletesOutlastYoungSilence",
    "DeltasOnlyToReaders",
    "DeploysHoldNoSuspect",
    "DiallersAreHeard",
    "DoubtForbidsWaivers",
    "ExchangeTable",
    "FailingNodesAttractNone",
    "FewAreTried",
    "GreetedBeforeJoin",
    "HeartbeatsAreExpectedSoon",
    "InitFirst",
    "JoinersMustReceiveUdp",
    "KnocksNeedCapability",
    "LargeWinnersAreSent",
    "LateDownsMakeNoReserve",
    "LatenessThinsAsks",
    "ListsAreFollowed",
    "LostBatchesAreResent",
    "MovedChildrenStopCounting",
    "NewPlacesEndBalancing",
    "NewcomersWritePlaceholders",
    "OlderMembersAreNotSkipped",
    "OneLateMemberIsNoOverload",
    "OnlyChildrenThatFitMakeRoom",
    "OnlyIdlerNodesMakeRoom",
    "OutagesWaiveChecks",
    "OverridesAreAnnounced",
    "ParcelsAreRepeated",
    "ParkedActorsStay",
    "PausesRaiseDoubt",
    "PlacesAreAnnounced",
    "PlacesAreTaken",
    "PlacesNeedACommonKind",
    "ReadBeforeAsked",
    "RestartedNodesAreDoubted",
    "RetriesYield",
    "SavingStopsArePaced",
    "SequelsOnlyToReaders",
    "ServedCallsWakeNoActor",
    "SettlingEndsResync",
    "SharedDownsDoNotCount",
    "SharesAwaitPermits",
    "SilenceRaisesDoubt",
    "SlowMembersAreSkipped",
    "StateIsChunked",
    "StopOnlyWhenAsked",
    "StopsArePaced",
    "SuccessorsAreOfAnotherVersion",
    "ThrottledChecksContinue",
    "TroubleStays",
    "TwiceFailedChildStays",
    "UsedActorsMoveFirst",
    "VacantPlacesAreTold",
    "WaitersFollowClaims",
    "WakeCallsNeedCapability",
    "YoungRisesAreDoubted",
];

/// Converts a scenario that has just been parsed to the current settings. Returns a warning for each setting that it should not have.
pub(super) fn convert(scenario: &mut Scenario) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    if scenario.events.iter().any(|timed| timed.act == Act::Deploy {}) {
        warnings.insert(ignored("the event `deploy`"));
    }
    convert_labels(scenario, &mut warnings);
    convert_rules(&mut scenario.cluster.without, &mut warnings);
    warnings
}

fn convert_labels(scenario: &mut Scenario, warnings: &mut BTreeSet<String>) {
    for node in &mut scenario.cluster.nodes {
        if node.labels.remove(RELEASE_LABEL).is_some() {
            warnings.insert(ignored("the label `@release`"));
        }

        // Processes that started before the time in this label played a release without durable messages.
        let Some(since) = node.labels.get_mut(MESSAGES_LABEL) else { continue };
        if node.name != STORE_HOST {
            node.labels.remove(MESSAGES_LABEL);
            warnings.insert(ignored("the label `@messages` of a node"));
        } else if span::parse(since).is_ok_and(|since| !since.is_zero()) {
            *since = "0s".into();
            warnings.insert(ignored("a time other than 0s in the label `@messages`"));
        }
    }
}

fn convert_rules(without: &mut Vec<String>, warnings: &mut BTreeSet<String>) {
    for name in std::mem::take(without) {
        if let Some(removed) = REMOVED_RULES.iter().find(|removed| plain(removed) == plain(&name)) {
            warnings.insert(format!(
                "the rule {removed} has been removed, so it is not disabled; delete it from `without`"
            ));
            continue;
        }
        match name.parse::<Rule>() {
            Ok(rule) if plain(&rule.to_string()) != plain(&name) => {
                warnings.insert(format!("the rule {name} is now called {rule:?}; use that name in `without`"));
                without.push(format!("{rule:?}"));
            }
            _ => without.push(name),
        }
    }
}

/// Whether this is the name of a fault that has been removed from random scenarios. If so, it prints a warning.
pub fn ignores_fault(name: &str) -> bool {
    let is_removed = name == "upgrade";
    if is_removed {
        warn(ignored("the fault `upgrade`"));
    }
    is_removed
}

fn ignored(setting: &str) -> String {
    format!("{setting} is ignored, because all simulated nodes run the current release; remove it")
}

/// Prints a warning once in each process, because a batch reads its file again for every seed.
pub(super) fn warn(warning: String) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut printed = PRINTED.lock().unwrap_or_else(PoisonError::into_inner);
    if !printed.contains(&warning) {
        // `cargo test` would hide the output of `eprintln!` in a test that passes.
        let _ = writeln!(io::stderr(), "warning: {warning}");
        printed.insert(warning);
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Returns the converted scenario and its warnings.
    fn converted(text: &str) -> (Scenario, Vec<String>) {
        let mut scenario = toml::from_str(&format!("duration = '8s'\n{text}")).expect("a scenario");
        let warnings = convert(&mut scenario);
        (scenario, warnings.into_iter().collect())
    }

    /// Goal: each retired setting causes one warning that names it. Method: the result is compared with a file in the current form, which
    /// must cause no warning.
    #[test]
    fn retired_settings_are_converted_with_a_warning() {
        let node =
            |name: &str, labels: &str| format!("cluster.nodes = [{{ name = '{name}', labels = {{ {labels} }} }}]");
        let without = |rules: &str| format!("cluster.without = [{rules}]");
        for (old, current, warning) in [
            (node("a", "'@release' = '0.1.7', zone = 'x'"), node("a", "zone = 'x'"), "`@release` is ignored"),
            (node("a", "'@messages' = '1h'"), node("a", ""), "`@messages` of a node is ignored"),
            (node("@store", "'@messages' = '5s'"), node("@store", "'@messages' = '0s'"), "a time other than 0s"),
            (without("'state-is-chunked', 'ask'"), without("'ask'"), "StateIsChunked has been removed"),
            (without("'DiallersAreHeard'"), without(""), "DiallersAreHeard has been removed"),
            (without("'places-are-taken'"), without(""), "PlacesAreTaken has been removed"),
            (without("'who-looks-lives'"), without("'ProbersAreAlive'"), "is now called ProbersAreAlive"),
        ] {
            let (scenario, warnings) = converted(&old);
            assert_matches!(&warnings[..], [only] if only.contains(warning), "{old}: {warnings:?}");
            assert_eq!((scenario, Vec::new()), converted(&current), "{old}");
        }
    }

    /// Goal: the nodes before a `deploy` event are current ones. Method: a child of a group must run, which the nodes that the event stood
    /// for could not do.
    #[test]
    fn a_deploy_event_changes_no_node() {
        let (scenario, warnings) = converted(
            "events = [
                { at = '4s', do = 'start', id = 'a', on = 'node-0', spec.node_selector.'haulout:group' = 'all' },
                { at = '6s', do = 'deploy' },
            ]",
        );
        assert_eq!(warnings, [ignored("the event `deploy`")]);
        let ran = scenario.run();
        ran.assert_passed();
        assert_eq!(ran.cluster.journal().alive().count(), 1);
    }
}
