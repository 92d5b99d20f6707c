//! Tasks through deploys, rollbacks, crashes and full stops.

use std::sync::atomic::Ordering;

use haulout::actor::{Actor, ActorContext, Handle, TaskOptions};
use haulout::admin::{TaskState, TaskWait};
use haulout::testing::Host;
use haulout::{BoxError, Config, Node, Supervisor};
use serde::{Deserialize, Serialize};

use super::foreman::Order::*;
use super::foreman::Step::*;
use super::foreman::{Do, Foreman, Outside, orders, rows, saved, start, task};
use super::results::problems;
use crate::{millis, secs, seeds};

#[test]
#[ignore = "slow"]
fn a_deploy_with_the_defaults_repeats_no_task_of_a_minute_and_the_actors_answer() {
    seeds(2, async |cluster| {
        let (_, outside) = start(&cluster, 2, TaskOptions::default()).await?;
        let client = cluster.client("s").await?;
        let all = Vec::from_iter((0..8).map(|key| client.actor::<Foreman>(key)));
        for foreman in &all {
            foreman.call(orders([task('a', [Sleep(60_000)])])).await?;
        }
        let keep_calling = async {
            for round in 0..160 {
                let late = (round / 8 == 5).then(|| task('b', [Sleep(5_000)]));
                all[round % 8].call(orders(late)).within(secs(1)).await?;
                cluster.advance(millis(500)).await;
            }
            Ok::<_, BoxError>(())
        };
        tokio::try_join!(cluster.deploy(outside.service(TaskOptions::default())), keep_calling)?;
        assert_eq!([outside.count("1 begins"), outside.count("begins"), outside.count("ends")], [16; 3]);
        assert!((0..8).all(|key| saved(&cluster, key).len() == 2));
        assert_eq!((cluster.unhandled(), cluster.failures()), (vec![], vec![]));
        Ok(())
    });
}

#[test]
fn a_task_beyond_its_grace_period_continues_from_its_checkpoint_with_no_failure_counted() {
    seeds(1, async |cluster| {
        let options = TaskOptions::default().grace_period(millis(2_200)).attempts_max(1);
        let (f, outside) = start(&cluster, 1, options).await?;
        f.call(orders([task('a', [Count(20)])])).await?;
        for _ in 0..4 {
            cluster.deploy(outside.service(options)).await?;
            cluster.advance(millis(300)).await;
        }
        assert_eq!((outside.count("begins"), cluster.unhandled().len()), (5, 4), "moves begin no backoff");
        cluster.advance(secs(15)).await;
        let [note] = &saved(&cluster, 'f')[..] else { panic!("one result") };
        assert!(note.strip_prefix("a: from ").is_some_and(|first| first.parse::<u64>().unwrap() >= 8), "{note}");
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn the_last_node_waits_for_tasks_but_not_beyond_a_leave_timeout_that_includes_them() {
    let cases =
        [(10, None, 30, 1), (4, None, 30, 1), (4, Some(true), 4, 0), (10, Some(true), 10, 0), (4, Some(false), 30, 1)];
    for (leave_timeout, includes_tasks, lasted, notes) in cases {
        seeds(1, async move |cluster| {
            let outside = Outside::default();
            let options = outside.options(TaskOptions::default());
            let service = async move |host: Host| -> Result<Supervisor, BoxError> {
                let mut builder = Node::builder(Config { leave_timeout: secs(leave_timeout), ..host.config() });
                if let Some(includes_tasks) = includes_tasks {
                    builder = builder.leave_timeout_includes_tasks(includes_tasks);
                }
                let node = builder.start().await?;
                Ok(node.scope("s").store(host.store()).actor_with::<Foreman>(options.clone()).join().await?)
            };
            cluster.start(1, service).await?;
            cluster.client("s").await?.actor::<Foreman>('f').call(orders([task('a', [Sleep(30_100)])])).await?;
            let began = cluster.elapsed();
            cluster.leave_all().await?;
            assert_eq!(((cluster.elapsed() - began).as_secs(), saved(&cluster, 'f').len()), (lasted, notes));
            cluster.restart_stopped().await?;
            cluster.advance(secs(32)).await;
            assert_eq!(saved(&cluster, 'f'), ["a: done"]);
            Ok(())
        });
    }
}

#[test]
fn each_type_of_task_has_its_own_grace_period() {
    seeds(1, async |cluster| {
        let (f, _) = start(&cluster, 1, TaskOptions::default()).await?;
        f.call(orders([Watch, task('a', [Sleep(3_100)])])).await?;
        let began = cluster.elapsed();
        cluster.leave_all().await?;
        assert_eq!(((cluster.elapsed() - began).as_secs(), saved(&cluster, 'f')), (3, vec!["a: done".into()]));
        assert_eq!(cluster.unhandled(), ["node-1: foreman/f: the task \"watch\" (watch) was aborted"]);
        Ok(())
    });
}

#[test]
fn tasks_begin_again_if_the_move_is_called_off() {
    seeds(1, async |cluster| {
        let (_, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        let client = cluster.client("s").await?;
        for key in 0..8 {
            client.actor::<Foreman>(key).call(orders([task('a', [Sleep(80_000)])])).await?;
        }
        cluster.start(1, outside.service(TaskOptions::default())).await?;
        cluster.advance(secs(2)).await;
        for key in 0..8 {
            client.actor::<Foreman>(key).call(orders([task('b', [])])).await?;
        }
        cluster.advance(secs(10)).await;
        assert!(outside.count("b1 ends") < 8, "some wait for their next node");
        cluster.nodes()[1].crash();
        cluster.advance(secs(15)).await;
        assert_eq!((outside.count("b1 ends"), outside.count("is dropped")), (8, 0));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn after_a_crash_a_task_runs_again_without_a_caller_and_repeated_crashes_back_off() {
    seeds(1, async |cluster| {
        let (f, outside) = start(&cluster, 3, TaskOptions::default().attempts_max(1)).await?;
        f.call(orders([task('a', [Sleep(40_000)])])).await?;
        cluster.advance(secs(3)).await;
        cluster.node_of("s", "foreman/f").crash();
        cluster.advance(secs(2)).await;
        assert_eq!(outside.count("a2 begins"), 1);
        let mut waits = Vec::new();
        for _ in 0..5 {
            cluster.crash_all();
            let began = cluster.elapsed();
            let before = outside.count("begins");
            cluster.restart_stopped().await?;
            while outside.count("begins") == before {
                cluster.advance(millis(100)).await;
            }
            waits.push((cluster.elapsed() - began).as_secs());
        }
        assert!(waits[4] >= 15 && waits[0] < 8, "{waits:?}");
        cluster.advance(secs(41)).await;
        assert_eq!(saved(&cluster, 'f'), ["a: done"]);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_scan_finds_the_tasks_of_an_actor_that_nothing_else_would_start() {
    seeds(1, async |cluster| {
        let (f, _) = start(&cluster, 3, TaskOptions::default()).await?;
        let client = cluster.client("s").await?;
        // Each node scans when it becomes ready.
        cluster.advance(secs(2)).await;
        f.call(orders([task('a', [Sleep(2_000)])])).await?;
        client.terminate_child("foreman/f").await?;
        cluster.advance(secs(5)).await;
        assert_eq!(
            Vec::from_iter(client.describe("foreman/f").await?.tasks.iter().map(|it| it.state)),
            [TaskState::Stored]
        );
        cluster.advance(secs(60)).await;
        assert_eq!(saved(&cluster, 'f'), ["a: done"]);

        f.call(orders([task('b', [Sleep(2_000)])])).await?;
        client.delete_child("foreman/f").await?;
        assert_eq!(rows(&cluster).await, 0);
        Ok(())
    });
}

/// The foreman before it had tasks.
#[derive(Default, Serialize, Deserialize)]
struct Earlier {
    notes: Vec<String>,
}

impl Actor for Earlier {
    const KIND: &'static str = "foreman";
    type Requests = (Do,);
}

impl Handle<Do> for Earlier {
    async fn handle(&mut self, Do(all): Do, ctx: &mut ActorContext<Self>) -> Result<Vec<String>, BoxError> {
        for order in all {
            if let Cancel(name) = order {
                ctx.cancel_task(&name.to_string());
            }
        }
        Ok(self.notes.clone())
    }
}

#[test]
#[ignore = "slow"]
fn a_rollback_to_a_version_without_the_task_leaves_it_waiting() {
    seeds(1, async |cluster| {
        let options = TaskOptions::default().grace_period(secs(1));
        let (f, outside) = start(&cluster, 2, options).await?;
        f.call(orders(['a', 'b', 'c'].map(|name| task(name, [Sleep(30_000)])))).await?;
        cluster.deploy(crate::actors::puppet::service::<Earlier>).await?;
        let begun = outside.count("begins");
        f.call(orders([Cancel('b')])).await?;
        cluster.advance(secs(100)).await;
        assert_eq!((outside.count("begins"), rows(&cluster).await), (begun, 2));
        let [(_, text)] = &problems(&cluster).await?[..] else { panic!("one problem") };
        assert!(text.starts_with("no node knows the type of task job, so \""), "{text}");
        assert!(text.ends_with("a version that has it, or use haulout tasks cancel --type job"), "{text}");
        let client = cluster.client("s").await?;
        let described = client.describe("foreman/f").await?.tasks;
        assert_eq!(Vec::from_iter(described.iter().map(|task| task.wait)), [Some(TaskWait::UnknownType); 2]);
        assert_eq!(client.cancel_tasks("foreman/f", Some("c")).await?, 1);

        cluster.deploy(outside.service(TaskOptions::default())).await?;
        cluster.advance(secs(35)).await;
        assert_eq!((saved(&cluster, 'f'), rows(&cluster).await), (vec!["a: done".into()], 0));
        assert_eq!(problems(&cluster).await?, []);
        Ok(())
    });
}

#[test]
fn a_rollback_to_a_version_that_cannot_read_the_checkpoint_leaves_the_task_waiting() {
    seeds(1, async |cluster| {
        let options = TaskOptions::default().grace_period(secs(0)).attempts_max(1);
        let (f, outside) = start(&cluster, 1, options).await?;
        f.call(orders([task('a', [Count(30)])])).await?;
        cluster.advance(millis(5_500)).await;
        outside.misreads_checkpoints.store(true, Ordering::Relaxed);
        cluster.deploy(outside.service(options)).await?;
        cluster.advance(millis(300)).await;
        let problems = cluster.client("s").await?.status().await?.problems();
        assert!(problems[0].text.contains("waits for a version that can read its checkpoint"), "{problems:?}");
        cluster.advance(secs(10)).await;
        assert_eq!((outside.count("begins"), saved(&cluster, 'f')), (2, vec![]));

        outside.misreads_checkpoints.store(false, Ordering::Relaxed);
        cluster.deploy(outside.service(options)).await?;
        cluster.advance(secs(40)).await;
        let [note] = &saved(&cluster, 'f')[..] else { panic!("not one result") };
        assert!(note.starts_with("a: from ") && note != "a: from 0", "{note}");
        Ok(())
    });
}

#[test]
fn a_handler_can_end_a_stored_task_before_the_run_has_read_it() {
    seeds(3, async |cluster| {
        let (f, outside) = start(&cluster, 1, TaskOptions::default()).await?;
        let client = cluster.client("s").await?;
        f.call(orders(['a', 'b'].map(|name| task(name, [Count(5)])))).await?;
        cluster.advance(millis(1_500)).await;
        client.terminate_child("foreman/f").await?;
        f.call(orders([Cancel('a'), task('b', [Count(1)])])).await?;
        cluster.advance(secs(8)).await;
        assert_eq!((saved(&cluster, 'f'), rows(&cluster).await), (vec!["b: from 0".into()], 0));
        assert_eq!(outside.count("2 begins"), 0);
        Ok(())
    });
}

#[test]
fn tasks_outlast_an_outage_of_the_store() {
    seeds(2, async |cluster| {
        let (f, outside) = start(&cluster, 2, TaskOptions::default()).await?;
        f.call(orders([task('a', [Sleep(2_000)]), task('b', [Count(4)])])).await?;
        cluster.store().down();
        cluster.advance(secs(6)).await;
        cluster.store().up();
        cluster.advance(secs(10)).await;
        assert_eq!((saved(&cluster, 'f'), outside.count("begins")), (vec!["a: done".into(), "b: from 0".into()], 2));
        Ok(())
    });
}
