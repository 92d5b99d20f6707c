//! The commands about members: `plan`, `drain`, `undrain` and `metrics`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use haulout::admin::{DrainProgress, Plan, PlannedMove};
use haulout::{AdminError, Client, Kind, MemberInfo};
use haulout_console::json::{id_json, id_text};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::arguments;
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};
use crate::output::{Output, children, row};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Returns a client of a scope that a node has joined. If there is none, its requests fail with the names of the members.
async fn client_with(context: &Context, node: &str) -> Result<Client> {
    choose_client(context.clients("command line").await?, node).await
}

async fn choose_client(clients: Vec<Client>, node: &str) -> Result<Client> {
    let mut last = None;
    for client in clients {
        if client.members().await?.iter().any(|member| *member.name == *node) {
            return Ok(client);
        }
        last = Some(client);
    }
    last.ok_or_else(|| Failure::usage("there is no scope"))
}

/// What a plan means for one scope.
struct ScopePlan<'a> {
    scope: &'a str,
    moves: Vec<PlannedMove>,
    /// The number of actors that would become dormant.
    idle: usize,
}

pub(super) async fn plan(context: &Context, arguments::Plan { without, with, like }: arguments::Plan) -> Result {
    let clients = context.clients("command line").await?;
    let mut rosters = Vec::new();
    let mut plans = Vec::new();
    let mut standbys = BTreeSet::new();
    for client in &clients {
        let members = client.members().await?;
        standbys.extend(members.iter().filter(|member| member.waits_for_place).map(|member| member.name.to_string()));
        rosters.push(members.iter().map(|member| member.name.to_string()).collect::<Vec<_>>());
    }

    // A node need not be in every scope. One that is in none is left for the first scope to report.
    let is_known = |name: &String| rosters.iter().any(|names| names.contains(name));
    for (client, names) in clients.iter().zip(&rosters) {
        let applies = |name: &String| names.contains(name) || !is_known(name);
        let mut plan = Plan::default().list_idle_actors();
        for name in &without {
            if applies(name) {
                plan = plan.without(name);
            }
        }
        if like.as_ref().is_none_or(applies) {
            for name in &with {
                plan = plan.with(name);
            }
            if let Some(name) = &like {
                plan = plan.like(name);
            }
        }
        let (idle, moves): (Vec<_>, Vec<_>) = client.plan(plan).await?.into_iter().partition(|planned| planned.is_idle);
        plans.push(ScopePlan { scope: client.scope(), moves, idle: idle.len() });
    }

    if context.out.is_json {
        let mut scopes = Vec::new();
        for ScopePlan { scope, moves, idle } in &plans {
            let moves: Value = moves.iter().map(move_json).collect();
            scopes.push(json!({"scope": scope, "moves": moves, "idle": idle}));
        }
        context.out.json(&json!({"scopes": scopes}))?;
    } else {
        for plan in &plans {
            print_summary(&context.out, plan)?;
        }
        for ScopePlan { scope, moves, .. } in plans.iter().filter(|plan| !plan.moves.is_empty()) {
            context.out.text("")?;
            if plans.len() > 1 {
                context.out.text(format_args!("Scope {scope}:"))?;
            }
            print_moves(&context.out, moves)?;
        }
    }

    if !without.is_empty() && !standbys.is_empty() {
        context.out.note(format_args!(
            "This is the plan for a drain or a crash. A node that leaves passes all its children to a member on standby: {}.",
            Vec::from_iter(standbys).join(", ")
        ));
    }
    Ok(Exit::attention_if(plans.iter().flat_map(|plan| &plan.moves).any(|planned| planned.to.is_none())))
}

fn move_json(planned: &PlannedMove) -> Value {
    json!({"id": id_json(&planned.id), "kind": planned.kind, "from": planned.from, "to": planned.to})
}

/// Lists those that can't move first.
fn print_moves(out: &Output, moves: &[PlannedMove]) -> io::Result<()> {
    let (moving, stuck): (Vec<_>, Vec<_>) = moves.iter().partition(|planned| planned.to.is_some());
    let mut rows = vec![row!["ID", "KIND", "FROM", "TO"]];
    for planned in stuck.iter().chain(&moving) {
        let from = planned.from.as_deref().unwrap_or("-");
        let to = planned.to.as_deref().unwrap_or("nowhere");
        rows.push(row![id_text(&planned.id), planned.kind, from, to]);
    }
    out.table_with_ids(0, &[0], &rows)
}

fn print_summary(out: &Output, plan: &ScopePlan<'_>) -> io::Result<()> {
    let ScopePlan { scope, moves, idle } = plan;
    let (moving, stuck): (Vec<_>, Vec<_>) = moves.iter().partition(|planned| planned.to.is_some());
    let mut shares = BTreeMap::<_, usize>::new();
    for to in moving.iter().filter_map(|planned| planned.to.as_ref()) {
        *shares.entry(to).or_default() += 1;
    }
    let shares = shares.iter().map(|(node, count)| format!("{count} to {node}")).collect::<Vec<_>>().join(", ");
    let colon = if moving.is_empty() { "" } else { ": " };
    out.text(format_args!("In {scope}, {} would move{colon}{shares}.", children(moving.len())))?;
    if *idle > 0 {
        out.text(format_args!("{} would stop and become dormant.", idle_actors(*idle)))?;
    }
    if !stuck.is_empty() {
        out.text(format_args!(
            "{} can't move, and would keep running after a drain, or stop with the node.",
            children(stuck.len())
        ))?;
    }
    Ok(())
}

fn idle_actors(count: usize) -> String {
    if count == 1 { "1 idle actor".into() } else { format!("{count} idle actors") }
}

/// Says what a drain has yet to do.
fn work_left(progress: &DrainProgress) -> String {
    let moving = children(progress.moving.saturating_sub(progress.idle));
    match progress.idle {
        0 => format!("{moving} still to move"),
        idle => format!("{moving} still to move, and {} to stop", idle_actors(idle)),
    }
}

/// Warns if no other member of a scope can run the kinds of a node, or some of them.
fn warn_if_last(out: &Output, scope: &str, members: &[MemberInfo], node: &str) {
    let usable = members
        .iter()
        .filter(|member| member.settled && !member.draining && member.weight > 0 && !member.kinds.is_empty());
    let (own, others): (Vec<_>, Vec<_>) = usable.partition(|member| *member.name == *node);
    let kinds = own
        .iter()
        .flat_map(|member| &member.kinds)
        .filter(|kind| !others.iter().any(|member| member.kinds.contains(kind)));
    let kinds: Vec<_> = kinds.map(Kind::as_str).collect();
    if !kinds.is_empty() {
        let which = if others.is_empty() { String::new() } else { format!(" of kind {}", kinds.join(", ")) };
        out.note(format_args!(
            "{node} is the last node that can run children{which} in {scope}. Those that run stay there, and new ones are unplaced \
             until another node joins or `haulout undrain`."
        ));
    }
}

pub(super) async fn drain(context: &Context, node: &str, timeout: Duration) -> Result {
    let clients = context.clients("command line").await?;
    let out = &context.out;
    for client in &clients {
        warn_if_last(out, client.scope(), &client.members().await?, node);
    }

    let client = choose_client(clients, node).await?;
    let mut progress = client.drain(node).await?;
    let began = Instant::now();
    let mut reported: Option<(Instant, usize)> = None;
    while progress.is_drained && progress.moving > 0 && began.elapsed() < timeout {
        if reported.is_none_or(|(at, left)| at.elapsed() >= REPORT_INTERVAL && left != progress.moving) {
            out.note(format_args!("Draining {node}: {}.", work_left(&progress)));
            reported = Some((Instant::now(), progress.moving));
        }
        sleep(POLL_INTERVAL).await;
        match client.drain_progress(node).await {
            // The node is busy stopping its children.
            Err(AdminError::Unanswered { .. }) => {}
            answer => progress = answer?,
        }
    }

    if !progress.is_drained {
        return Err(Failure::new(Exit::Refused, format_args!("{node} was undrained or restarted meanwhile")));
    }
    print_drain(out, node, &progress)?;
    Ok(Exit::attention_if(progress.moving + progress.stuck_count > 0))
}

fn print_drain(out: &Output, node: &str, progress: &DrainProgress) -> io::Result<()> {
    let DrainProgress { moving, idle, stuck, stuck_count, .. } = progress;
    if out.is_json {
        let stuck: Value = stuck
            .iter()
            .map(|child| json!({"scope": child.scope, "id": id_json(&child.id), "reason": child.reason}))
            .collect();
        return out
            .json(&json!({"node": node, "moving": moving, "idle": idle, "stuck_count": stuck_count, "stuck": stuck}));
    }
    match moving {
        0 => out.text(format_args!("{node} is drained, until `haulout undrain` or its next start."))?,
        _ => out.text(format_args!("{node} is still draining, with {}.", work_left(progress)))?,
    }
    if *stuck_count > 0 {
        out.text(format_args!("It still runs {} that can't move:", children(*stuck_count)))?;
        let rows: Vec<_> = stuck.iter().map(|child| row![child.scope, id_text(&child.id), child.reason]).collect();
        out.table_with_ids(2, &[1], &rows)?;
    }
    if *stuck_count > stuck.len() {
        out.text(format_args!("and {} more, which `haulout children --node` lists.", stuck_count - stuck.len()))?;
    }
    Ok(())
}

pub(super) async fn undrain(context: &Context, node: &str) -> Result {
    client_with(context, node).await?.undrain(node).await?;
    context.out.either(
        &json!({"node": node, "result": "undrained"}),
        format_args!("{node} is not drained, and takes its share of the children."),
    )?;
    Ok(Exit::Fine)
}

pub(super) async fn metrics(context: &Context, node: &str) -> Result {
    let text = client_with(context, node).await?.metrics_of(node).await?;
    if context.out.is_json {
        let samples = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
        let samples = samples.map(|(series, value)| (series.to_owned(), value.parse().unwrap_or(Value::Null)));
        context.out.json(&Value::Object(samples.collect()))?;
    } else {
        context.out.for_parser(&text)?;
    }
    Ok(Exit::Fine)
}
