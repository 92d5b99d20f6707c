//! The answers of a cluster as JSON, for the page and for `haulout --json`. Scripts rely on the names, so only add to them.
#![allow(missing_docs, reason = "each function is named after what it converts")]

mod handlers;
mod ids;

use std::fmt;
use std::time::{Duration, SystemTime};

use haulout::admin::{
    Activity, BusyChildren, ChildDescription, ChildLoad, ChildSummary, Condition, Counts, Explanation, Failures,
    FoundChildren, HistoryEntry, JobAttempt, JobInfo, LostMember, MemberStatus, Minute, OwedTick, PeriodicStatus,
    Problem, RateStatus, Report, ScopeStatus,
};
use haulout::messages::PendingMessage;
use haulout::proto::json_forms::{NUMBER, PlainNumber, RAW_VALUE};
use haulout::{ChildId, Shutdown, Spec};
use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value, json};

use self::handlers::{handler_error, running_handler};
pub use self::handlers::{handlers, task};
pub use self::ids::{id_json, id_text, is_unsafe, parse_id, with_id};

/// The last second that RFC 3339 can express.
const YEAR_9999: Duration = Duration::from_secs(253_402_300_799);

#[allow(clippy::disallowed_methods, reason = "it is only shown")]
pub fn now() -> SystemTime {
    SystemTime::now()
}

/// Formats a time in RFC 3339, in UTC and with milliseconds.
pub fn timestamp(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time.clamp(SystemTime::UNIX_EPOCH, SystemTime::UNIX_EPOCH + YEAR_9999)).to_string()
}

pub fn time(time: SystemTime) -> Value {
    timestamp(time).into()
}

fn counts(counts: &Counts) -> Value {
    Condition::ALL
        .iter()
        .map(|condition| (condition.as_str().to_owned(), json!(counts.get(condition).unwrap_or(&0))))
        .collect::<Map<_, _>>()
        .into()
}

fn member(member: &MemberStatus) -> Value {
    let info = &member.info;
    let report = if let Report::Answered(report) = &member.report { Some(report) } else { None };
    json!({
        "name": info.name,
        "addr": info.addr,
        "instance": info.instance.to_string(),
        "state": member.state(),
        "version": info.version,
        "weight": info.weight,
        "kinds": info.kinds,
        "labels": info.labels.iter().map(|(name, value)| (name.clone(), json!(value))).collect::<Map<_, _>>(),
        "children": counts(&member.children),
        "too_old": member.report == Report::TooOld,
        "haulout": report.map(|report| &report.haulout),
        "uptime_seconds": report.map(|report| report.uptime.as_secs_f64()),
        "requests_taken": report.map(|report| report.requests_taken),
        "store": report.and_then(|report| report.store.as_ref()),
        "keys": report.and_then(|report| report.keys.as_ref()),
    })
}

pub(crate) fn problem(problem: &Problem) -> Value {
    json!({
        "text": with_id(&problem.text, problem.child.as_ref(), id_json),
        "child": problem.child.as_ref().map(id_json),
        "kind": problem.kind,
        "since": problem.since.map(time),
        "is_effect": problem.is_effect,
    })
}

fn lost_member(LostMember { info, at, has_crashed, .. }: &LostMember) -> Value {
    let state = if *has_crashed { "crashed" } else { "down" };
    json!({"name": info.name, "addr": info.addr, "version": info.version, "state": state, "since": time(*at)})
}

fn rate(rate: &RateStatus) -> Value {
    json!({
        "name": rate.name,
        "interval_seconds": rate.interval.as_secs_f64(),
        "burst": rate.burst,
        "waiting": rate.waiting,
        "hold_seconds": rate.hold.map(|left| left.as_secs_f64()),
        "blocked_seconds": rate.blocked_for.as_secs_f64(),
    })
}

pub fn status(status: &ScopeStatus) -> Value {
    let overdue = status.overdue_messages();
    let unmoved = status.unmoved_messages();
    let suspended = status.examples.iter().filter(|child| child.condition == Condition::Suspended);
    json!({
        "scope": status.scope,
        "answered_by": status.node,
        "problems": status.problems().iter().map(problem).collect::<Value>(),
        "notices": status.notices().iter().map(problem).collect::<Value>(),
        "members": status.members.iter().map(member).collect::<Value>(),
        "lost_members": status.lost_members().iter().map(lost_member).collect::<Value>(),
        "children": counts(&status.children),
        "kinds": status.kinds.iter().map(|(kind, of_kind)| json!({"kind": kind, "children": counts(of_kind)})).collect::<Value>(),
        "suspended": suspended.map(child).collect::<Value>(),
        "rates": status.rates().iter().map(rate).collect::<Value>(),
        "messages_overdue": overdue.map_or(0, |overdue| overdue.count),
        "overdue_seconds_max": overdue.map(|overdue| overdue.oldest.as_secs_f64()),
        "messages_unmoved": unmoved.map_or(0, |unmoved| unmoved.count),
        "unmoved_seconds_max": unmoved.map(|unmoved| unmoved.oldest.as_secs_f64()),
    })
}

fn failures(Failures { count, first, last, next_retry, .. }: Failures) -> Value {
    json!({"count": count, "first": time(first), "last": time(last), "next_retry": next_retry.map(time)})
}

fn load(load: &ChildLoad) -> Value {
    json!({
        "id": id_json(&load.id),
        "kind": load.kind,
        "node": load.node,
        "requests_per_minute": load.requests_per_minute,
        "inbox": load.inbox_len,
        "inbox_wait_seconds": load.inbox_wait.as_secs_f64(),
    })
}

pub fn busiest(busiest: &BusyChildren) -> Value {
    let list = |children: &[ChildLoad]| children.iter().map(load).collect::<Value>();
    let heavy =
        busiest.by_load.iter().map(|child| json!({"id": id_json(&child.id), "node": child.node, "load": child.load}));
    let members = busiest.members.iter().map(|member| json!({"node": member.node, "load": member.load}));
    json!({
        "by_rate": list(&busiest.by_rate),
        "by_inbox": list(&busiest.by_inbox),
        "by_load": heavy.collect::<Value>(),
        "members": members.collect::<Value>(),
        "missing": busiest.missing,
    })
}

pub fn activity(activity: &Activity) -> Value {
    let minute = |Minute { at, calls, errors, call_time, starts, saves, .. }: &Minute| {
        let latency = (*calls > 0).then(|| call_time.as_secs_f64() / *calls as f64);
        json!({"at": time(*at), "calls": calls, "errors": errors, "mean_latency_seconds": latency, "starts": starts, "saves": saves})
    };
    json!({"minutes": activity.minutes.iter().map(minute).collect::<Value>(), "missing": activity.missing})
}

pub fn child(child @ ChildSummary { info, condition, other_node, .. }: &ChildSummary) -> Value {
    json!({
        "id": id_json(&info.id),
        "kind": info.kind,
        "condition": condition,
        "state": info.state.to_string(),
        "node": info.node,
        "other_node": other_node,
        "since": info.since.map(time),
        "epoch": info.epoch.to_string(),
        "restarts": info.restarts,
        "last_error": info.last_error,
        "reason": child.reason(),
        "failures": child.failures.map(failures),
    })
}

pub fn found(found: &FoundChildren) -> Value {
    json!({"matched": found.matched, "children": found.children.iter().map(child).collect::<Value>()})
}

pub fn explanation(explanation: &Explanation) -> Value {
    let candidate = |candidate: &haulout::admin::Candidate| {
        // A verdict with details is an object with one key.
        let verdict = json!(candidate.verdict);
        let name = match verdict.as_object().and_then(|fields| fields.keys().next()) {
            Some(name) => json!(name),
            None => verdict,
        };
        json!({"node": candidate.node, "verdict": name, "text": candidate.verdict.to_string()})
    };
    json!({
        "child": child(&explanation.child),
        "summary": explanation.summary,
        "since": explanation.since.map(time),
        "preference": explanation.preference,
        "candidates": explanation.candidates.iter().map(candidate).collect::<Value>(),
    })
}

pub fn entry(entry: &HistoryEntry) -> Value {
    json!({
        "at": time(entry.at),
        "last_at": entry.last_at.map(time),
        "node": entry.node,
        "event": entry.event,
        "child": entry.child.as_ref().map(id_json),
        "kind": entry.kind,
        "count": entry.count,
        "member": entry.member,
        "detail": entry.detail,
        "text": if entry.child.is_some() { entry.predicate() } else { entry.to_string() },
    })
}

/// Returns the options of a spec in words.
pub fn options(spec: &Spec) -> Vec<String> {
    let flags = [
        (spec.is_exclusive(), "exclusive"),
        (spec.is_on_demand(), "on demand"),
        (spec.stays(), "staying"),
        (spec.keeps_state(), "keeps its state"),
        (spec.inits_first(), "init first"),
    ];
    let mut options = Vec::new();
    for (is_set, name) in flags {
        if is_set {
            options.push(name.to_owned());
        }
    }

    if let Some(name) = spec.group() {
        options.push(format!("in the group {name}"));
    }
    if let Some(wait) = spec.waits_for_node() {
        options.push(format!("waits {} for its node", humantime::format_duration(wait)));
    }
    if spec.leave_stage() != 0 {
        options.push(format!("leave stage {}", spec.leave_stage()));
    }
    for (name, value) in spec.required_labels() {
        options.push(format!("needs {name}={value}"));
    }
    options
}

pub fn spec(spec: &Spec) -> Value {
    let shutdown = match spec.shutdown {
        Shutdown::Timeout(timeout) => humantime::format_duration(timeout).to_string(),
        Shutdown::Brutal => "brutal".into(),
        Shutdown::Infinity => "infinity".into(),
    };
    json!({"kind": spec.kind, "restart": spec.restart, "shutdown": shutdown, "options": options(spec), "argument_bytes": spec.args.len()})
}

fn periodic(job: &PeriodicStatus) -> Value {
    json!({
        "next_tick": job.next_tick.map(time),
        "is_running": job.is_running,
        "finished_tick": job.finished_tick.map(time),
        "failed_tick": job.failed_tick.map(time),
        "failed_attempts": job.failed_attempts,
        "last_error": job.last_error,
        "is_failing": job.is_failing(),
        "succeeded_at": job.succeeded_at.map(time),
        "skipped_ticks": job.skipped_ticks,
        "manual_runs": job.manual_runs,
        "requested": Vec::from_iter(job.requested.iter().copied().map(time)),
        "owed": Vec::from_iter(job.owed.iter().map(owed_tick)),
        "unlisted": job.unlisted.map(|ticks| json!({"count": ticks.count, "first": time(ticks.first), "last": time(ticks.last)})),
        "owed_count": job.owed_count,
        "failing_since": job.failing_since.map(time),
        "failures_in_a_row": job.failures_in_a_row,
        "attempts": Vec::from_iter(job.attempts.iter().map(attempt)),
    })
}

fn owed_tick(owed: &OwedTick) -> Value {
    json!({"tick": time(owed.tick), "is_manual": owed.is_manual, "given_up_at": time(owed.given_up_at), "error": owed.error})
}

fn attempt(attempt: &JobAttempt) -> Value {
    json!({
        "tick": time(attempt.tick),
        "is_manual": attempt.is_manual,
        "node": attempt.node,
        "started": time(attempt.started),
        "duration_seconds": attempt.duration.map(|duration| duration.as_secs_f64()),
        "outcome": attempt.outcome,
        "error": attempt.error,
    })
}

pub fn job(job: &JobInfo) -> Value {
    json!({
        "id": id_json(&job.id),
        "schedule": job.schedule,
        "node": job.node,
        "is_suspended": job.is_suspended,
        "periodic": job.progress.as_ref().map(periodic),
        "problem": job.problem,
    })
}

pub fn description(id: &ChildId, description: &ChildDescription) -> Value {
    let mut arguments = None;
    let mut error = None;
    if let Some(child) = &description.spec {
        match description.arguments::<Lenient>() {
            Ok(Lenient(value)) => arguments = Some(value),
            // A child without arguments, such as a singleton, has no type that could show them.
            Err(_) if child.spec().args.is_empty() => {}
            Err(why) => error = Some(why.to_string()),
        }
    }

    json!({
        "id": id_json(id),
        "explanation": description.explanation.as_ref().map(explanation),
        "spec": description.spec.as_ref().map(|child| spec(child.spec())),
        "arguments": arguments,
        "arguments_error": error,
        "inbox": description.inbox_len,
        "saved_bytes": description.saved_bytes,
        "saved_version": description.saved_version,
        "load_error": description.load_error,
        "messages_pending": description.messages_pending,
        "handlers": description.handlers.iter().map(running_handler).collect::<Value>(),
        "handler_error": description.handler_error.as_ref().map(handler_error),
        "periodic": description.periodic.as_ref().map(periodic),
        "tasks": description.tasks.iter().map(task).collect::<Value>(),
        "history": description.history.iter().map(entry).collect::<Value>(),
        "missing": description.missing,
    })
}

/// An import compares these fields with the bytes, so they never change.
///
/// `value` is missing if JSON can't express the request or it is nested too deeply, because `null` is a request too.
pub fn exported_message(message: &PendingMessage) -> Value {
    let mut all = json!({
        "id": message.id().to_string(),
        "child": message.to().to_string(),
        "alarm": message.alarm(),
        "request": message.name(),
        "due": time(message.due()),
        "attempts": message.attempts(),
        "last_error": message.error(),
        "retry_at": message.retry_at().map(time),
    });
    if let Some(Lenient(value)) = message.decode() {
        all["value"] = value;
    }
    all
}

pub fn message(message: &PendingMessage) -> Value {
    let mut all = exported_message(message);
    all["child"] = id_json(message.to()).into();
    all["overdue_seconds"] = json!(message.overdue().map(|late| late.as_secs_f64()));
    all["starts_kind"] = json!(message.starts_kind());
    all
}

/// Any value as JSON would have it: keys become text, and bytes a list of numbers. What JSON can't express is an error, and so is
/// a value with more than 128 levels.
#[derive(Clone, Debug)]
pub struct Lenient(pub Value);

impl<'de> Deserialize<'de> for Lenient {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        LenientVisitor { levels_left: DEPTH_MAX }.deserialize(deserializer).map(Lenient)
    }
}

/// Each level takes stack, and the console runs on the threads of a service. A debug build overflows those at about 600 levels.
const DEPTH_MAX: usize = 128;

#[derive(Clone, Copy)]
struct LenientVisitor {
    levels_left: usize,
}

impl LenientVisitor {
    /// Returns the visitor for the parts of a value.
    fn inner<E: Error>(self) -> Result<LenientVisitor, E> {
        match self.levels_left.checked_sub(1) {
            Some(levels_left) => Ok(LenientVisitor { levels_left }),
            None => Err(E::custom(format_args!("it is nested more than {DEPTH_MAX} levels deep"))),
        }
    }
}

impl<'de> DeserializeSeed<'de> for LenientVisitor {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($visit:ident($type:ty)),*) => { $(fn $visit<E>(self, value: $type) -> Result<Value, E> { Ok(json!(value)) })* };
}

impl<'de> Visitor<'de> for LenientVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value that JSON can express")
    }

    scalars!(visit_bool(bool), visit_u64(u64), visit_i64(i64), visit_str(&str), visit_bytes(&[u8]));

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Number::from_f64(value)
            .map(Value::Number)
            .ok_or_else(|| E::custom(format_args!("JSON can't express the number {value}")))
    }

    fn visit_f32<E: Error>(self, value: f32) -> Result<Value, E> {
        self.visit_f64(value.to_string().parse().unwrap_or(f64::NAN))
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self.inner()?)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let inner = self.inner()?;
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(inner)? {
            items.push(item);
        }
        Ok(items.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let inner = self.inner()?;
        let mut object = Map::new();
        while let Some((key, value)) = map.next_entry_seed(inner, inner)? {
            match key {
                Value::String(key) => object.insert(key, value),
                Value::Number(_) | Value::Bool(_) => object.insert(key.to_string(), value),
                _ => return Err(A::Error::custom(format_args!("JSON can't express the key {key}"))),
            };
        }
        without_private_form(object).map_err(A::Error::custom)
    }
}

/// Returns the number or the text of a `RawValue` that serde_json has written as this object, or else the object.
pub fn without_private_form(object: Map<String, Value>) -> Result<Value, &'static str> {
    if object.len() != 1 {
        return Ok(object.into());
    }
    match (object.get(NUMBER), object.get(RAW_VALUE)) {
        // This error tells the library that the numbers need no conversion, which would fail for a long one.
        (Some(Value::String(digits)), _) if digits.is_empty() => Err("a number has no digits"),
        (Some(Value::String(digits)), _) => Ok(number(digits)),
        (_, Some(text @ Value::String(_))) => Ok(text.clone()),
        _ => Ok(object.into()),
    }
}

/// Returns the number with these digits, or them as text if it would be rounded.
pub fn number(digits: &str) -> Value {
    PlainNumber::parse(digits).map_or_else(|| digits.into(), |number| json!(number))
}
