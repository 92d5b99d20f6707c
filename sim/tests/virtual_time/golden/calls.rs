//! Golden files for the messages of the call protocol.

use std::fmt::Debug;

use haulout::proto::rpc::{Answer, Ended, Question, Request, RequestName, RequestOptions, Returned, RunMark, Target};
use haulout::proto::{Dot, Epoch};
use haulout::{ChildId, ChildSpec, InDoubt, NotRunning, StreamError, Undelivered, Unplaced};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::samples::{identity, scope};
use super::variants::variants;
use super::{compared, hex};

fn to() -> Target {
    Target::new(scope(), ChildId::new("sample").expect("an id"))
}

fn run() -> RunMark {
    RunMark { version: Dot { writer: identity(2).instance, n: 300 }, epoch: Epoch { birth: 2, run: 3 } }
}

fn questions() -> Vec<(&'static str, Question)> {
    let request = |wants_reply| Request {
        name: RequestName::new("deposit").expect("a name"),
        body: vec![1, 2, 3].into(),
        wants_reply,
        options: RequestOptions::default(),
    };
    let start = ChildSpec::raw("sample", "kind", "").and_then(ChildSpec::into_on_demand).expect("a spec");
    let mut options = RequestOptions { is_subscription: true, start: Some(start.into()), ..RequestOptions::default() };
    options.metadata.push("name", "value").unwrap();
    let ask = |seen, request| Question::Ask { call: 7, to: to(), left_ms: 5_000, seen, request };
    vec![
        ("Question::Ask", ask(None, request(true))),
        ("Question::Ask", ask(Some(run()), request(false))),
        ("Question::Withdraw", Question::Withdraw { call: 7, to: to() }),
        ("Question::Again", Question::Again { to: to() }),
        ("Question::Anew", Question::Anew),
        ("Question::GiveUp", Question::GiveUp { call: 7, to: to() }),
        ("Question::Ping", Question::Ping),
        ("Question::Track", Question::Track { call: 7, to: to() }),
        (
            "Question::AskWith",
            Question::AskWith {
                call: 7,
                to: to(),
                left_ms: 5_000,
                seen: None,
                request: request(true),
                options: options.clone(),
            },
        ),
        ("Question::Credit", Question::Credit { call: 7, bytes: 300 }),
        (
            "Question::AskKind",
            Question::AskKind {
                call: 7,
                to: to(),
                left_ms: 5_000,
                seen: None,
                request: request(true),
                options,
                kind: 300,
            },
        ),
        ("Question::Ask", ask(None, Request::wake_call(None))),
    ]
}

fn answers() -> Vec<(&'static str, Answer)> {
    let returned = |why| Answer::Returned { call: 7, why };
    let failed = |error| Answer::Failed { call: 7, error };
    let ended = |how| Answer::Ended { call: 7, how };
    vec![
        ("Answer::Replied", Answer::Replied { call: 7, run: run(), body: vec![4, 5].into() }),
        ("Answer::Returned", returned(Returned::NoInbox)),
        ("Answer::Ended", ended(Ended::TimeUp)),
        ("Answer::Go", Answer::Go { to: to() }),
        ("Answer::Bye", Answer::Bye),
        ("Returned::NoInbox", returned(Returned::NoInbox)),
        ("Returned::Closed", returned(Returned::Closed(run().epoch))),
        ("Returned::Full", returned(Returned::Full)),
        ("Returned::Behind", returned(Returned::Behind)),
        ("Returned::AfterReturned", returned(Returned::AfterReturned)),
        ("Returned::FullWithoutShedding", returned(Returned::FullWithoutShedding)),
        ("Ended::TimeUp", ended(Ended::TimeUp)),
        ("Ended::Unknown", ended(Ended::Unknown)),
        ("Ended::Unreadable", ended(Ended::Unreadable("why".into()))),
        ("Ended::Refused", ended(Ended::Refused("why".into()))),
        ("Ended::Dropped", ended(Ended::Dropped)),
        ("Ended::Crashed", ended(Ended::Crashed)),
        ("Ended::Unsent", ended(Ended::Unsent("why".into()))),
        ("Answer::Pong", Answer::Pong),
        // The last variants on the wire. Their numbers change if a variant is inserted before them.
        ("Answer::Failed", failed(Undelivered::NoNode("why".into()).into())),
        ("Answer::Failed", failed(Undelivered::NotRunning(NotRunning::Unplaced(Unplaced::NotReady)).into())),
        ("Answer::Failed", failed(InDoubt::Unsent("why".into()).into())),
        ("Answer::Taken", Answer::Taken { call: 7 }),
        ("Answer::Opened", Answer::Opened { call: 7, run: run() }),
        ("Answer::Item", Answer::Item { call: 7, body: vec![4, 5].into() }),
        ("Answer::StreamEnded", Answer::StreamEnded { call: 7, error: None }),
        ("Answer::StreamEnded", Answer::StreamEnded { call: 7, error: Some(StreamError::Unreadable("why".into())) }),
        ("Answer::Failed", failed(Undelivered::Unsupported("why".into()).into())),
        ("Answer::Failed", failed(Undelivered::Overloaded.into())),
    ]
}

fn lines<M: Serialize>(samples: &[(&'static str, M)]) -> String {
    let written = |message| hex(&postcard::to_vec(message).expect("a message can be written"));
    samples.iter().map(|(name, message)| format!("{name} {}\n", written(message))).collect()
}

#[track_caller]
fn reads_back<M: DeserializeOwned + PartialEq + Debug>(kept: &[(String, Vec<u8>)], samples: &[(&'static str, M)]) {
    for ((name, bytes), (_, message)) in kept.iter().zip(samples) {
        assert_eq!(postcard::from_bytes::<M>(bytes).as_ref(), Ok(message), "{name}");
    }
}

/// Goal: the wire format of calls does not change unnoticed. Method: each variant has a sample, which is encoded, compared with the file of
/// this wire version, and decoded.
#[test]
fn calls_match_the_golden_files() {
    let questions = questions();
    let answers = answers();
    let names: Vec<_> = questions.iter().map(|(name, _)| *name).chain(answers.iter().map(|(name, _)| *name)).collect();
    let enums = [
        ("Question", variants::<Question>()),
        ("Answer", variants::<Answer>()),
        ("Returned", variants::<Returned>()),
        ("Ended", variants::<Ended>()),
    ];
    for (of, variants) in enums {
        assert!(variants.len() > 1, "{of}");
        for variant in variants {
            let full = format!("{of}::{variant}");
            assert!(names.iter().any(|name| name.eq_ignore_ascii_case(&full)), "{full} has no sample");
        }
    }
    reads_back(&compared("questions", &lines(&questions)), &questions);
    reads_back(&compared("answers", &lines(&answers)), &answers);
}
