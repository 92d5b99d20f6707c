//! The statements that send jobs to either system.

use haulout::BoxError;

use crate::process::System;
use crate::server::Database;

/// The jobs of one case.
#[derive(Clone, Copy)]
pub(crate) struct Jobs {
    pub(crate) count: u64,
    /// The jobs go to this many actors in turn. graphile-worker has no receivers, unless the jobs are ordered.
    pub(crate) receivers: u64,
    pub(crate) kind: &'static str,
    /// The size of the text in each body. It is hexadecimal and does not repeat, so PostgreSQL can't compress it much.
    pub(crate) text_bytes: u64,
    pub(crate) has_keys: bool,
    /// Whether each job changes the state of its receiver, in the order of sending.
    pub(crate) is_ordered: bool,
    /// Whether each body has the time at which it was sent.
    pub(crate) is_timed: bool,
}

impl Jobs {
    pub(crate) const USUAL: Jobs = Jobs {
        count: 100_000,
        receivers: 1_000,
        kind: "receiver",
        text_bytes: 38,
        has_keys: false,
        is_ordered: false,
        is_timed: false,
    };

    /// Returns a query with the columns `n`, `actor`, `body` and `key` for the jobs from `$1` to `$2`.
    fn rows(&self) -> String {
        let Jobs { receivers, text_bytes, .. } = self;
        let mut body = format!(
            "'text', (SELECT left(string_agg(md5(part::text), ''), {text_bytes}) FROM generate_series(0, {text_bytes} / 32) part)"
        );
        if self.is_ordered {
            body += &format!(", 'position', n, 'receiver', n % {receivers}");
        }
        if self.is_timed {
            body += ", 'sent', (extract(epoch FROM clock_timestamp()) * 1000000)::bigint";
        }
        let key = if self.has_keys { "'event-' || n" } else { "NULL::text" };
        format!(
            "(SELECT n, (n % {receivers})::text AS actor, jsonb_build_object({body}) AS body, {key} AS key \
             FROM generate_series($1::bigint, $2::bigint) n) jobs"
        )
    }

    /// Returns the statement that sends the jobs from `$1` to `$2` with the system's function for many.
    pub(crate) fn in_bulk(&self, system: System) -> String {
        let Jobs { kind, .. } = self;
        let rows = self.rows();
        if system == System::Haulout {
            return format!(
                "SELECT haulout.send_many('jobs', '{kind}', array_agg(actor), 'job', array_agg(body), array_agg(key)) FROM {rows}"
            );
        }
        // graphile-worker runs the jobs of a named queue one at a time, in the order of their times.
        let (queue, time) = if self.is_ordered {
            ("actor", "now() - interval '1 hour' + n * interval '1 us'")
        } else {
            ("NULL", "NULL")
        };
        format!(
            "SELECT count(*) FROM graphile_worker.add_jobs(ARRAY( \
             SELECT ('job', body::json, {queue}, {time}, NULL, key, NULL, NULL)::graphile_worker.job_spec FROM {rows}))"
        )
    }

    /// The same with a call of `haulout.send` for each job.
    pub(crate) fn one_by_one(&self) -> String {
        format!("SELECT count(haulout.send('jobs', '{}', actor, 'job', body, key)) FROM {}", self.kind, self.rows())
    }

    /// Sends all jobs with one of those statements, up to 10,000 jobs or 10 MB at a time.
    pub(crate) async fn send(&self, database: &Database, statement: &str) -> Result<(), BoxError> {
        let step = (10_000_000 / self.text_bytes).min(10_000);
        for first in (1..=self.count).step_by(step as usize) {
            let last = self.count.min(first + step - 1);
            database.client.execute(statement, &[&first.cast_signed(), &last.cast_signed()]).await?;
        }
        Ok(())
    }
}
