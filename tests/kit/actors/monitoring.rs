//! Handlers that hang, fail or are aborted are visible to operators, callers and tests.

use std::assert_matches;
use std::cell::RefCell;
use std::io;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle, HandleStream, Streamed, Subscriber};
use haulout::admin::{Problem, ProblemKind};
use haulout::testing::{Cluster, Host, seeds};
use haulout::{
    BoxError, CallError, ChildContext, ChildSpec, Client, Config, HandlerMonitor, InDoubt, Node, Request, Supervisor,
    Undelivered,
};
use serde::{Deserialize, Serialize};

use super::puppet::Step::*;
use super::puppet::{Puppet, note, saved, service, start, steps};
use super::{begin, stats};
use crate::{millis, secs};

const HOUR: u64 = 3_600_000;

#[derive(Default, Serialize, Deserialize)]
struct Clerk {}

impl Actor for Clerk {
    const KIND: &'static str = "clerk";
    type Requests = (Ask, Streamed<Watch>);
}

#[derive(Serialize, Deserialize)]
enum Ask {
    Hang,
    /// Waits a second, and then an hour for the reply of that clerk, who calls back.
    Call(char),
    Fail,
}

#[derive(Serialize, Deserialize)]
struct Watch {}

impl Request for Ask {
    const NAME: &'static str = "ask";
    type Reply = ();
}

impl Request for Watch {
    const NAME: &'static str = "watch";
    type Reply = ();
}

#[derive(Debug, thiserror::Error)]
#[error("no quote")]
struct NoQuote(#[source] io::Error);

impl Handle<Ask> for Clerk {
    async fn handle(&mut self, ask: Ask, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        match ask {
            Ask::Hang => std::future::pending().await,
            Ask::Call(other) => {
                tokio::time::sleep(secs(1)).await;
                Ok(ctx.actor::<Self>(other).within(millis(HOUR)).call(Ask::Hang).await?)
            }
            Ask::Fail => Err(NoQuote(io::Error::other("the line\nis dead")).into()),
        }
    }
}

impl HandleStream<Watch> for Clerk {
    async fn handle(
        &mut self,
        _: Watch,
        _: &mut Subscriber<Watch>,
        _: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        std::future::pending().await
    }
}

async fn start_both(cluster: &Cluster, nodes: usize, options: ActorOptions) -> Result<Client, BoxError> {
    let service = async move |host: Host| -> Result<Supervisor, BoxError> {
        let scope = host.scope("s").await?.actor_with::<Puppet>(options.clone());
        Ok(scope.actor_with::<Clerk>(options.clone()).join().await?)
    };
    cluster.start(nodes, service).await?;
    Ok(cluster.client("s").await?)
}

thread_local! {
    static LOG: RefCell<String> = const { RefCell::new(String::new()) };
}

struct Log;

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.with_borrow_mut(|log| log.push_str(&String::from_utf8_lossy(bytes)));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Takes the warnings of this thread that contain a phrase. The first call of the process begins to record them.
pub(crate) fn warnings(phrase: &str) -> Vec<String> {
    let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(|| Log).finish();
    _ = tracing::subscriber::set_global_default(subscriber);
    LOG.take().lines().filter(|line| line.contains(phrase)).map(String::from).collect()
}

#[track_caller]
fn assert_has(text: &str, phrases: &[&str]) {
    for phrase in phrases.iter() {
        assert!(text.contains(phrase), "{phrase} is not in: {text}");
    }
}

async fn hangs(client: &Client) -> Result<Vec<Problem>, BoxError> {
    Ok(client.status().await?.problems().into_iter().filter(|it| it.kind == ProblemKind::Handler).collect())
}

#[test]
fn a_hung_call_is_named_after_30_seconds_until_a_restart() {
    seeds(1, async |cluster| {
        let (_, a, client) = (warnings(""), start(&cluster, 1).await?, cluster.client("s").await?);
        a.call(note(1)).await?;
        assert_eq!(a.call(steps([Note(2), Sleep(HOUR)])).await, Err(InDoubt::TimeUp.into()));
        assert_eq!(a.call(note(3)).await, Err(Undelivered::NotTaken.into()));
        cluster.advance(secs(18)).await;
        assert_eq!((client.status().await?.problems(), warnings("hangs")), (vec![], vec![]));
        assert_matches!(&client.describe("puppet/a").await?.handlers[..], [running] if !running.is_hung());

        cluster.advance(secs(9) / 2).await;
        let [problem] = &client.status().await?.problems()[..] else { panic!("not one problem") };
        assert_eq!(problem.text, r#"puppet/a hangs: it has been handling "do" for 32s on node-1"#);
        assert_eq!(cluster.now().duration_since(problem.since.unwrap())?.as_secs(), 32);
        assert!(client.describe("puppet/a").await?.handlers[0].is_hung());
        let gauges = stats(&cluster).await.scopes;
        assert_eq!((gauges.handlers_hung, gauges.hung_nanos_max / 1_000_000_000), (1, 32));
        assert_has(&warnings("hangs").concat(), &["child=puppet/a", r#"request="do""#, "lasted_secs=3"]);
        cluster.advance(secs(35)).await;
        assert_eq!(warnings("hangs").len(), 1, "again when its age has doubled");

        client.restart_child("puppet/a").await?;
        assert_eq!(a.call(note(4)).within(secs(15)).await?, [1, 4]);
        assert_eq!((client.status().await?.problems(), stats(&cluster).await.scopes.handlers_hung), (vec![], 0));
        assert_has(&client.describe("puppet/a").await?.handler_error.unwrap().text, &["was aborted after 7"]);
        assert_eq!((client.handlers().await?.stats[0].aborts, warnings("was aborted").len()), (1, 1));
        Ok(())
    });
}

#[test]
fn hung_messages_alarms_streams_and_cycles_are_named() {
    seeds(1, async |cluster| {
        let (_, client) = (warnings(""), start_both(&cluster, 2, ActorOptions::default()).await?);
        let hang = || steps([Sleep(HOUR)]);
        client.actor::<Puppet>('a').call(steps([Send('b', hang()), Alarm('x', 1_000, hang())])).await?;
        let clerk = |key| client.actor::<Clerk>(key);
        _ = tokio::join!(
            clerk('c').call(Ask::Call('d')),
            clerk('d').call(Ask::Call('c')),
            clerk('e').subscribe(Watch {})
        );
        cluster.advance(secs(29)).await;
        let problems = hangs(&client).await?;
        let of = |id: &str| problems.iter().find(|it| it.text.starts_with(id)).map_or("", |it| &it.text);
        assert_has(of("puppet/a"), &[r#""do" (a message, attempt 1) for 3"#]);
        assert_has(of("puppet/b"), &[r#""do" (a message, attempt 1) for 3"#]);
        assert_has(of("clerk/c"), &[r#""ask" for 3"#, "and is calling clerk/d"]);
        assert_has(of("clerk/d"), &["and is calling clerk/c"]);
        assert_has(of("clerk/e"), &[r#""watch" for 3"#]);
        assert_eq!(client.describe("clerk/c").await?.handlers[0].calling, Some("clerk/d".try_into()?));
        assert_has(&warnings("child=clerk/c").concat(), &["calling=clerk/d"]);
        Ok(())
    });
}

#[test]
fn many_hung_handlers_are_counted_and_hide_no_other() {
    seeds(1, async |cluster| {
        let (_, client) = (warnings(""), start_both(&cluster, 1, ActorOptions::default()).await?);
        for call in Vec::from_iter((0..300).map(|key| begin(client.actor::<Clerk>(key).call(Ask::Hang)))) {
            assert_eq!(call.await?, Err(InDoubt::TimeUp.into()));
        }
        _ = client.actor::<Clerk>("late").subscribe(Watch {}).await;
        cluster.advance(secs(28)).await;
        let problems = hangs(&client).await?;
        let handlers = client.handlers().await?;
        assert_has(&problems[1].text, &["clerk/late hangs"]);
        assert_eq!(problems[5].text, "296 more handlers are hung: see haulout handlers");
        assert_eq!((handlers.hung.len(), handlers.hung_count), (100, 301));
        assert!((6..=11).contains(&warnings("hangs").len()));
        Ok(())
    });
}

#[test]
fn a_handler_that_exceeds_its_timeout_is_undone() {
    seeds(1, async |cluster| {
        let client = start_both(&cluster, 1, ActorOptions::default().handler_timeout(secs(2))).await?;
        let a = client.actor::<Puppet>('a');
        assert_eq!(a.call(steps([Note(1), Sleep(1_900)])).await?, [1]);
        let error = a.call(steps([Note(2), Send('b', note(2)), Sleep(2_100)])).await.unwrap_err();
        assert_eq!((error.is_safe_to_retry(), error.handler_error()), (true, None));
        assert_has(&error.to_string(), &["the request: the handler has exceeded its timeout of 2s"]);
        assert_eq!((a.call(steps([])).await?, saved(&cluster, 'b')), (vec![1], None));

        let error = client.actor::<Clerk>('c').call(Ask::Call('d')).await.unwrap_err();
        assert_has(&error.to_string(), &["timeout of 2s, while it was calling clerk/d"]);
        let error = client.actor::<Clerk>('e').subscribe(Watch {}).await.unwrap_err();
        assert_has(&error.to_string(), &["timeout of 2s"]);

        a.call(steps([Send('b', steps([Note(3), Sleep(HOUR)])), Send('b', note(4))])).await?;
        cluster.advance(secs(10)).await;
        assert_eq!(saved(&cluster, 'b'), Some(vec![4]));
        assert!(cluster.failures().iter().filter(|it| it.contains("timeout of 2s")).count() > 1, "it is retried");
        assert_eq!(cluster.unhandled(), [""; 0]);
        Ok(())
    });
}

/// Goal: no timer can interrupt a handler that blocks its thread, but it must not succeed. Method: a plain child, in real time.
#[tokio::test]
async fn a_handler_that_blocks_for_too_long_fails_when_it_returns() -> Result<(), BoxError> {
    async fn run(ctx: ChildContext) -> Result<(), BoxError> {
        let mut monitor = HandlerMonitor::new(&ctx, "k").timeout(Some(millis(5)));
        let mut inbox = ctx.inbox();
        while let Some((_, reply)) = inbox.next().await.and_then(|mut received| received.read::<Ask>()) {
            #[allow(clippy::disallowed_methods, reason = "it is meant to block")]
            let block = async {
                std::thread::sleep(millis(20));
                Ok(())
            };
            match monitor.run(Ask::NAME, None, block).await {
                Ok(()) => reply.send(()),
                Err(error) => reply.refuse(error),
            }
        }
        Ok(())
    }
    let node = Node::builder(Config::default()).start().await?;
    let scope = node.scope("s").kind_fn("k", |ctx, _| run(ctx)).join().await?;
    let error = scope.on_demand(ChildSpec::raw("a", "k", "")?).call(Ask::Hang).within(secs(60)).await.unwrap_err();
    assert_has(&error.to_string(), &["timeout of 5ms"]);
    assert_has(&node.prometheus_text().await?, &[r#"scope="s",kind="k",request="ask"} 1"#]);
    Ok(node.leave().await?)
}

#[test]
fn handlers_are_counted_by_kind_and_request_on_all_nodes() {
    seeds(1, async |cluster| {
        let client = start_both(&cluster, 2, ActorOptions::default()).await?;
        for key in 'a'..='j' {
            let puppet = client.actor::<Puppet>(key);
            puppet.call(steps([Sleep(100), Alarm('x', 0, steps([FailBefore(2)]))])).await?;
            assert!(puppet.call(steps([FailBefore(9)])).await.is_err());
        }
        cluster.advance(secs(3)).await;
        assert!(client.actor::<Clerk>('a').call(Ask::Fail).await.is_err());
        assert!(client.actor::<Puppet>('a').call(steps([Send('b', steps([Text("x".repeat(65_536))]))])).await.is_err());
        assert!(client.actor::<Puppet>('b').call(steps([Sleep(300), Panic])).await.is_err());

        let all = client.handlers().await?;
        let counts = all.stats.iter().map(|it| (&*it.kind, &*it.request, it.calls, it.errors, it.panics, it.aborts));
        assert_eq!(Vec::from_iter(counts), [("clerk", "ask", 1, 1, 0, 0), ("puppet", "do", 42, 21, 1, 0)]);
        let puppets = &all.stats[1];
        let last = all.stats[1].last_error.clone().unwrap();
        assert_eq!((puppets.time.as_millis() / 100, puppets.time_max.as_millis() / 100), (13, 3));
        assert_eq!((&*last.child.to_string(), &*last.text), ("puppet/b", "the handler has panicked: as asked"));
        let metrics = client.metrics_of(&last.node).await?;
        let labels = format!(r#"{{node="{}",scope="s",kind="puppet",request="do""#, last.node);
        let panics = format!("haulout_handler_panics_total{labels}}} 1\n");
        assert_has(&metrics, &[&panics, &format!("haulout_handler_duration_seconds_bucket{labels},le=")]);
        Ok(())
    });
}

#[test]
fn the_caller_gets_the_text_of_an_error_and_the_operator_its_sources() {
    seeds(1, async |cluster| {
        let (_, client) = (warnings(""), start_both(&cluster, 1, ActorOptions::default().idle_timeout(secs(1))).await?);
        for _ in 0..20 {
            let error = client.actor::<Clerk>('a').call(Ask::Fail).await.unwrap_err();
            assert_eq!(error, Undelivered::Refused("no quote".into()).into());
            assert_eq!(error.to_string(), "the child refused the request: no quote");
        }
        let [line] = &warnings("a handler has failed")[..] else { panic!("not one line") };
        assert_has(line, &["child=clerk/a", r"error=no quote: the line\nis dead"]);
        cluster.advance(secs(5)).await;
        let description = client.describe("clerk/a").await?;
        assert!(description.explanation.is_none(), "it is idle");
        assert_eq!(&*description.handler_error.unwrap().text, "no quote: the line\nis dead");
        Ok(())
    });
}

#[test]
fn only_the_errors_of_handlers_count_as_refused() {
    seeds(1, async |cluster| {
        let client = start_both(&cluster, 2, ActorOptions::default().handler_timeout(secs(1))).await?;
        let too_large = Send('b', steps([Text("x".repeat(65_536))]));
        let callers = cluster.nodes().into_iter().map(|node| node.supervisor().actor::<Puppet>('a'));
        for a in callers.chain([client.actor('a')]) {
            assert_eq!(a.call(steps([FailBefore(9)])).await.unwrap_err().handler_error(), Some("as asked"));
            for step in [Panic, Sleep(HOUR), too_large.clone()] {
                let error = a.call(steps([step])).await.unwrap_err();
                assert_matches!(error, CallError::Undelivered(Undelivered::Refused(_)));
                assert_eq!((error.handler_error(), error.to_string().contains("not processed")), (None, false));
            }
            // The handler has passed this one on as its own.
            let error = a.call(steps([Call('a', note(0))])).await.unwrap_err();
            assert_has(error.handler_error().unwrap(), &["could not handle the request: an actor can't call itself"]);
        }
        let stats = stats(&cluster).await;
        assert_eq!((stats.calls_undelivered, stats.calls_refused), (5, 2));

        assert_eq!(CallError::from(haulout::proto::rpc::Ended::Unknown.after_failure()).handler_error(), None);
        Ok(())
    });
}

#[test]
fn the_kit_lists_aborted_handlers_and_messages_for_unknown_kinds() {
    seeds(1, async |cluster| {
        let client = start_both(&cluster, 1, ActorOptions::default().idle_timeout(secs(1))).await?;
        client.actor::<Puppet>('a').call(steps([Alarm('x', 0, note(0)), Alarm('y', HOUR, note(1))])).await?;
        _ = client.actor::<Clerk>("crashed").call(Ask::Hang).await;
        cluster.crash_all();
        assert_eq!(cluster.unhandled(), [""; 0]);
        cluster.restart_stopped().await?;
        _ = client.actor::<Clerk>("slow").call(Ask::Hang).await;
        assert_eq!(cluster.unhandled(), [""; 0]);

        cluster.deploy(service::<Clerk>).await?;
        let [aborted, unknown] = &cluster.unhandled()[..] else { panic!("{:?}", cluster.unhandled()) };
        assert_has(aborted, &[r#"node-1: clerk/slow: the handler of "ask" was aborted after"#]);
        assert_has(unknown, &["puppet/a: no node of the scope s knows the kind puppet", r#"its message "do""#]);
        assert_eq!(cluster.failures(), [""; 0]);
        cluster.start(1, service::<Puppet>).await?;
        assert_eq!(cluster.unhandled().len(), 1);
        Ok(())
    });
}
