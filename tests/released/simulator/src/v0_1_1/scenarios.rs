//! The new events of scenarios, in files and in code.

use haulout_sim::scenario::{Act, SpecPlan, Wrong};
use haulout_sim::{Scenario, ScenarioError};

use crate::{file, secs};

#[test]
fn every_key_of_a_scenario_file_is_accepted() -> Result<(), ScenarioError> {
    let read = Scenario::read(file("0.1.1/every-key.toml"))?;
    assert_eq!(read.to_string().parse::<Scenario>()?, read);
    assert_eq!(read.events.len(), 46);
    let (node, lasting) = (|| String::from("node-1"), Some(secs(5)));
    let spec = SpecPlan { kind: "session".into(), ..SpecPlan::default() };
    let strangers = [
        Wrong::Cluster,
        Wrong::Key,
        Wrong::Name,
        Wrong::Datagrams,
        Wrong::OutgoingDatagrams,
        Wrong::IncomingDatagrams,
        Wrong::TranslatedDatagrams,
    ];
    let acts = [
        Act::Apply { id: "set".into(), on: "node-0".into(), revision: 2, count: 5 },
        Act::Ask { id: "a".into(), on: node(), count: 3, every: secs(1) / 10, within: secs(5) },
        Act::Errands { id: "e".into(), on: vec!["node-0".into(), node()], users: 2, count: 6, spec },
        Act::Scarce { part: 0.5, lasting },
        Act::Lack { node: node(), lasting },
        Act::Names { node: node(), late: secs(2), missing: vec!["node-0".into()], lasting },
        Act::List { version: 1 },
        Act::Deploy {},
        Act::HandOver {},
    ];
    for act in acts.into_iter().chain(strangers.map(|wrong| Act::Stranger { node: node(), wrong, lasting })) {
        assert!(read.events.iter().any(|event| event.act == act), "{act:?}");
    }
    Ok(())
}

#[test]
fn a_scenario_with_sets_calls_and_states_passes() {
    let ran = Scenario::read(file("0.1.1/calls.toml")).unwrap().run();
    ran.assert_passed();
    let replies = ran.cluster.asks().iter().filter(|ask| matches!(ask.ended, Some((_, Ok(_)))));
    assert_eq!(replies.count(), 10);
    let journal = ran.cluster.journal();
    assert!((0..journal.runs().len()).any(|run| journal.inherited(run).is_some()));
}
