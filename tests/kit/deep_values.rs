//! Deep values on each of their ways through a cluster, in a type that falls back to its default after an error.

use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Table, Task, TaskContext, TaskError};
use haulout::testing::Host;
use haulout::{BoxError, Supervisor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::{secs, seeds};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Folder {
    #[serde(deserialize_with = "or_default")]
    folders: Vec<Folder>,
}

fn or_default<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Folder>, D::Error> {
    Ok(Vec::deserialize(input).unwrap_or_default())
}

impl Folder {
    fn with_depth(depth: usize) -> Folder {
        (0..depth).fold(Folder::default(), |inner, _| Folder { folders: vec![inner] })
    }

    fn depth(&self) -> usize {
        self.folders.first().map_or(0, |inner| inner.depth() + 1)
    }
}

const BACKUPS: Table<u8, Folder> = Table::new("backups");

#[derive(Default, Serialize, Deserialize)]
struct Drive {
    root: Folder,
}

impl Actor for Drive {
    const KIND: &'static str = "drive";
    type Requests = (Replace, BackUp, Background<Upload>);
}

/// Replaces the root, and returns the one before.
#[derive(Serialize, Deserialize)]
struct Replace(Folder);
haulout::impl_request!(Replace as "replace" => Folder);

impl Handle<Replace> for Drive {
    async fn handle(&mut self, Replace(root): Replace, _: &mut ActorContext<Self>) -> Result<Folder, BoxError> {
        Ok(std::mem::replace(&mut self.root, root))
    }
}

/// Passes a folder through a task into a row.
#[derive(Serialize, Deserialize)]
struct BackUp(Folder);
haulout::impl_request!(BackUp as "back-up" => ());

impl Handle<BackUp> for Drive {
    async fn handle(&mut self, BackUp(folder): BackUp, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task("upload", Upload(folder));
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Upload(Folder);

impl Task<Drive> for Upload {
    const NAME: &'static str = "upload";
    type Output = Folder;

    async fn run(self, _: &TaskContext<Drive>) -> Result<Folder, BoxError> {
        Ok(self.0)
    }
}

impl Finish<Upload> for Drive {
    async fn finish(
        &mut self,
        result: Result<Folder, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        ctx.table(BACKUPS).put(&0, &result?);
        Ok(())
    }
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("s").await?.outside_messages().actor::<Drive>().join().await?)
}

#[test]
fn a_call_a_state_and_a_reply_arrive_whole() {
    seeds(1, async |cluster| {
        cluster.start(1, service).await?;
        for depth in [9, 300] {
            let drive = cluster.client("s").await?.actor::<Drive>(depth);
            drive.call(Replace(Folder::with_depth(depth))).key("first").await?;
            cluster.leave_all().await?;
            cluster.restart_stopped().await?;

            let drive = cluster.client("s").await?.actor::<Drive>(depth);
            assert_eq!(drive.call(Replace(Folder::with_depth(depth + 1))).await?.depth(), depth);
            let saved = cluster.store().saved::<Drive>(format!("drive/{depth}"))?.ok_or("it has no state")?;
            assert_eq!(saved.root.depth(), depth + 1);
        }
        Ok(())
    });
}

#[test]
fn a_message_a_task_and_a_row_arrive_whole() {
    seeds(1, async |cluster| {
        cluster.start(1, service).await?;
        for depth in [9, 60] {
            cluster.client("s").await?.actor::<Drive>(depth).send(BackUp(Folder::with_depth(depth))).await?;
            cluster.advance(secs(2)).await;
            let rows = cluster.store().rows(format!("drive/{depth}"), BACKUPS);
            assert_eq!(Vec::from_iter(rows.iter().map(|(_, folder)| folder.depth())), [depth]);
        }
        Ok(())
    });
}
