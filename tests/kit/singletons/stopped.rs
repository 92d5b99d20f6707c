//! A declared child that was terminated or has completed stays stopped, until a restart ends that.

use std::sync::{Arc, Mutex};

use haulout::testing::{Cluster, Host, TestNode};
use haulout::{AdminError, BoxError, ChildContext, ChildSpec, Restart, Supervisor};

use super::app::{long_seeds, problems};
use crate::{secs, seeds};

/// The ids of the runs that have begun.
#[derive(Clone, Default)]
struct Runs(Arc<Mutex<Vec<String>>>);

impl Runs {
    /// Returns the runs of the next 10 s and those before, and forgets them.
    async fn take(&self, cluster: &Cluster) -> Vec<String> {
        cluster.advance(secs(10)).await;
        let mut ids = std::mem::take(&mut *self.0.lock().unwrap());
        ids.sort();
        ids
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        self.0.lock().unwrap().push(ctx.id().to_string());
        if ctx.id().to_string() == "cleaner" {
            ctx.stopping().await;
        }
        Ok(())
    }

    /// Starts a worker with the singleton `cleaner` and one job that runs once.
    async fn start_worker(&self, cluster: &Cluster, job: &str) -> Result<TestNode, BoxError> {
        let runs = self.clone();
        let job = ChildSpec::raw(job, "job", "")?.restart(Restart::Transient);
        let service = async move |host: Host| -> Result<Supervisor, BoxError> {
            let [of_cleaner, of_job] = [runs.clone(), runs.clone()];
            let scope = host.scope("s").await?.singleton("cleaner", move |ctx| of_cleaner.clone().run(ctx));
            Ok(scope.kind_fn("job", move |ctx, _| of_job.clone().run(ctx)).children([job.clone()]).join().await?)
        };
        Ok(cluster.start(1, service).await?.remove(0))
    }
}

async fn start_web(cluster: &Cluster) -> Result<Supervisor, BoxError> {
    Ok(cluster.start(1, async |host: Host| Ok(host.scope("s").await?.join().await?)).await?[0].supervisor())
}

#[test]
fn stopped_children_outlast_the_only_worker_and_a_restart_runs_them_again() {
    long_seeds(3, async |cluster| {
        let runs = Runs::default();
        let web = start_web(&cluster).await?;
        let worker = runs.start_worker(&cluster, "import").await?;
        assert_eq!(runs.take(&cluster).await, ["cleaner", "import"]);
        web.terminate_child("cleaner").await?;
        worker.leave().await?;
        cluster.advance(secs(60)).await;
        worker.restart().await?;
        assert_eq!(runs.take(&cluster).await, [""; 0]);
        assert_eq!(
            problems(&cluster).await?,
            "cleaner is declared, but was terminated: to start it, use haulout restart cleaner"
        );

        web.restart_child("cleaner").await?;
        web.restart_child("import").await?;
        assert_eq!(runs.take(&cluster).await, ["cleaner", "import"]);
        assert_eq!(problems(&cluster).await?, "");
        Ok(())
    });
}

#[test]
fn a_restart_forgets_a_job_that_no_release_declares() {
    seeds(3, async |cluster| {
        let runs = Runs::default();
        let web = start_web(&cluster).await?;
        let mut worker = runs.start_worker(&cluster, "first").await?;
        assert_eq!(runs.take(&cluster).await, ["cleaner", "first"]);
        web.terminate_child("cleaner").await?;
        for (job, expected) in [("second", &["second"][..]), ("first", &[])] {
            worker.leave().await?;
            worker = runs.start_worker(&cluster, job).await?;
            assert_eq!(runs.take(&cluster).await, expected);
        }

        web.restart_child("second").await?;
        assert_eq!(runs.take(&cluster).await, [""; 0]);
        assert_eq!(web.restart_child("second").await, Err(AdminError::NotFound));
        cluster.crash_all();
        runs.start_worker(&cluster, "second").await?;
        assert_eq!(runs.take(&cluster).await, ["second"]);
        Ok(())
    });
}
