//! The activity and the busiest children of a scope: what each node answers, and how the answers are combined.

use std::sync::Arc;

use super::answers::{Answer, Answers};
use super::handle::Admin;
use super::history::missing;
use super::requests::{GetActivity, GetBusiest};
use crate::admin::{Activity, BusyChildren, ChildLoad, HeavyChild, MemberLoad, Minute};
use crate::base::sort::sort_by;
use crate::error::AdminError;
use crate::proto::Node;
use crate::proto::rpc::InboxLoad;
use crate::runtime::observe::activity::merge;
use crate::runtime::rpc::{PEEKED_MAX, Request};

const BUSIEST_MAX: usize = 1_000;

/// Adds children to a list, and keeps those with the highest values above zero.
fn keep_highest(list: &mut Vec<ChildLoad>, more: &[ChildLoad], limit: usize, value: fn(&ChildLoad) -> u64) {
    list.extend(more.iter().filter(|load| value(load) > 0).cloned());
    sort_by(list, |a, b| value(b).cmp(&value(a)).then_with(|| a.id.cmp(&b.id)));
    list.truncate(limit.min(BUSIEST_MAX));
}

fn add(busiest: &mut BusyChildren, by_rate: &[ChildLoad], by_inbox: &[ChildLoad], limit: usize) {
    keep_highest(&mut busiest.by_rate, by_rate, limit, |load| load.requests_per_minute);
    keep_highest(&mut busiest.by_inbox, by_inbox, limit, |load| load.inbox_len as u64);
}

impl Answers<'_> {
    pub(super) async fn activity(&self, _: GetActivity) -> Answer<Vec<Minute>> {
        self.in_loop(|access| access.activity().minutes()).await
    }

    /// It reads the inboxes in pages, because calls wait meanwhile.
    pub(super) async fn busiest(&self, GetBusiest { scope, limit }: GetBusiest) -> Answer<BusyChildren> {
        let node: Arc<str> = self.read(|node| Some(node.name().into())).await?;
        let mut busiest = BusyChildren::default();
        let mut next = Some(0);
        while let Some(first) = next {
            let (page, after_page) = self.0.with(|calls, now| calls.loads(now, scope, first, PEEKED_MAX));
            next = after_page;
            let page = Vec::from_iter(page.into_iter().map(|load| load.on(&node)));
            add(&mut busiest, &page, &page, limit);
            tokio::task::yield_now().await;
        }

        let unopened = self.0.with(|calls, now| calls.unopened_inboxes(now, scope));
        let loads =
            move |node: &Node| Some(InboxLoad::of_unopened(&unopened, |id| Some(node.spec(scope, id)?.kind.clone())));
        let loads = Vec::from_iter(self.read(loads).await?.into_iter().map(|load| load.on(&node)));
        add(&mut busiest, &[], &loads, limit);

        let report = self.0.loads.report(scope).unwrap_or_default();
        for child in report.heaviest.iter().take(limit.min(BUSIEST_MAX)) {
            busiest.by_load.push(HeavyChild { id: child.id.clone(), node: node.clone(), load: child.load });
        }
        busiest.members.push(MemberLoad { node, load: report.total });
        Ok(busiest)
    }
}

impl Admin {
    /// Returns the answers of all members, and the names of those that have given none.
    pub(super) async fn ask_all<R: Request + Clone>(
        &self,
        request: R,
    ) -> Result<(Vec<R::Reply>, Vec<Arc<str>>), AdminError> {
        let members = self.roster().await?;
        let able = members.iter().filter(|member| member.can_answer);
        let asked = able.map(|member| (member.info.instance, request.clone())).collect();
        let answers = self.ask_each(asked).await;
        let missing = missing(&members, &answers);
        Ok((answers.into_values().collect(), missing))
    }

    pub(in crate::runtime) async fn activity(&self) -> Result<Activity, AdminError> {
        let (answers, missing) = self.ask_all(GetActivity {}).await?;
        let mut minutes = Vec::new();
        for answer in &answers {
            merge(&mut minutes, answer);
        }
        Ok(Activity { minutes, missing })
    }

    pub(in crate::runtime) async fn busiest(&self, limit: usize) -> Result<BusyChildren, AdminError> {
        let (answers, missing) = self.ask_all(GetBusiest { scope: self.access.scope, limit }).await?;
        let mut busiest = BusyChildren { missing, ..BusyChildren::default() };
        for answer in answers {
            add(&mut busiest, &answer.by_rate, &answer.by_inbox, limit);
            busiest.by_load.extend(answer.by_load);
            busiest.members.extend(answer.members);
        }
        sort_by(&mut busiest.by_load, |a, b| b.load.total_cmp(&a.load));
        busiest.by_load.truncate(limit.min(BUSIEST_MAX));
        sort_by(&mut busiest.members, |a, b| a.node.cmp(&b.node));
        if !busiest.members.iter().any(|member| member.load > 0.0) {
            busiest.members.clear();
        }
        Ok(busiest)
    }
}
