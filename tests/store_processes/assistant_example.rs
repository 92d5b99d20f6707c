//! `examples/assistant` as processes on PostgreSQL: 200 answers of 20 s through a rolling deploy, and 200 more through `kill -9`.

#[path = "../../examples/assistant/conversation.rs"]
mod conversation;
#[path = "../../examples/assistant/model.rs"]
mod model;

use std::collections::BTreeSet;
use std::time::Duration;

use haulout::Client;
use rustix::process::Signal;
use tokio::task::JoinSet;

use self::conversation::{Command, Conversation};
use crate::database::{self, Database};
use crate::example_service::ExampleService;
use crate::folder::Folder;
use crate::waiting::until;

const CONVERSATIONS: usize = 200;

/// Returns how often the model was called, and with how many keys.
fn model_calls(service: &ExampleService<'_>) -> (usize, usize) {
    let calls = service.lines("[the model is called");
    (calls.len(), BTreeSet::from_iter(calls).len())
}

async fn call_all(client: &Client, command: impl Fn() -> Command) -> Vec<Conversation> {
    let calls = (0..CONVERSATIONS).map(|key| client.actor::<Conversation>(key).call(command()).into_future());
    JoinSet::from_iter(calls).join_all().await.into_iter().map(|reply| reply.expect("no call fails")).collect()
}

async fn await_answers(client: &Client, prompts: &[&str]) {
    let expected = Vec::from_iter(prompts.iter().map(|prompt| (prompt.to_string(), model::answer_to(prompt))));
    until("all prompts are answered", async || {
        let (open, done): (Vec<_>, Vec<_>) =
            call_all(client, || Command::Status).await.into_iter().partition(|it| it.open.is_some());
        for conversation in done.iter() {
            assert_eq!(conversation.transcript, expected);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
        if open.is_empty() { Ok(()) } else { Err(format!("{} are open", open.len())) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; needs .ci/postgres, and the example to be built"]
async fn a_deploy_repeats_no_model_call_and_a_crash_no_answer() {
    let folder = Folder::new("assistant-example");
    let database = Database::start(&folder).await;
    let url = database::url(&database.servers());
    let mut service = ExampleService::new(&folder, "assistant", &["--store", &url, "--answer-seconds", "20"]);
    for _ in 0..3 {
        service.start_one().await;
    }
    let client = service.client().await;
    call_all(&client, || Command::Ask("first".into())).await;
    let keep_asking = async {
        loop {
            call_all(&client, || Command::Status).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        () = service.deploy() => {}
        () = keep_asking => {}
    }
    await_answers(&client, &["first"]).await;
    assert_eq!(model_calls(&service), (CONVERSATIONS, CONVERSATIONS));

    call_all(&client, || Command::Ask("second".into())).await;
    service.end_oldest(Signal::KILL).await;
    until("the killed node's tasks run again", async || {
        let (calls, _) = model_calls(&service);
        if calls > 2 * CONVERSATIONS { Ok(()) } else { Err(format!("{calls} calls")) }
    })
    .await;
    await_answers(&client, &["first", "second"]).await;
    let (calls, keys) = model_calls(&service);
    println!("the crash has repeated {} calls", calls - keys);
    assert_eq!(keys, 2 * CONVERSATIONS);
}
