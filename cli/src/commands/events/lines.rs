//! Events as lines of text. The children that leave one node together share a line.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use haulout::admin::{HistoryEntry, HistoryEvent};
use haulout_console::json::{id_text, with_id};

use crate::output::{clock, span};

/// A longer pause between two moves begins a new line, as in the console.
const PAUSE_MAX: Duration = Duration::from_secs(10);

pub(super) struct Line<'a> {
    pub(super) scope: &'a str,
    pub(super) first: &'a HistoryEntry,
    last_at: SystemTime,
    /// The sum of the entries' counts, by their node.
    counts: BTreeMap<&'a str, u64>,
}

/// Adds to the text of an entry how often it has happened, and until when.
pub(in crate::commands) fn sentence(entry: &HistoryEntry, text: String) -> String {
    match entry.last_at {
        Some(last) if entry.child.is_some() && entry.count > 1 => {
            format!("{text} ({} times), last at {}", entry.count, clock(last))
        }
        None if entry.child.is_some() && entry.count > 1 => format!("{text} ({} times)", entry.count),
        last => text + &over(entry.at, last.unwrap_or(entry.at)),
    }
}

fn over(first: SystemTime, last: SystemTime) -> String {
    match last.duration_since(first) {
        Ok(length) if length.as_secs() > 0 => format!(", over {}", span(length)),
        _ => String::new(),
    }
}

/// Takes entries with their scopes, the oldest first.
pub(super) fn folded<'a>(entries: &'a [(&'a str, HistoryEntry)]) -> Vec<Line<'a>> {
    let mut lines = Vec::<Line>::new();
    let mut open = BTreeMap::<_, usize>::new();
    for (scope, entry) in entries {
        // The moves after a planned change of the members have another cause.
        if matches!(
            entry.event,
            HistoryEvent::MemberJoined | HistoryEvent::MemberLeft | HistoryEvent::Drained | HistoryEvent::Undrained
        ) {
            open.retain(|_, at| lines[*at].scope != *scope || lines[*at].first.event != HistoryEvent::Moved);
        }

        let key = (*scope, entry.event, &entry.member);
        let continues = |line: &Line| {
            let is_repeat = entry.child.is_some() && entry.child == line.first.child;
            !is_repeat && entry.at.duration_since(line.last_at).unwrap_or_default() <= PAUSE_MAX
        };
        let at = match open.get(&key) {
            Some(&at) if continues(&lines[at]) => at,
            _ => {
                lines.push(Line { scope, first: entry, last_at: entry.at, counts: BTreeMap::new() });
                lines.len() - 1
            }
        };
        if matches!(entry.event, HistoryEvent::Moved | HistoryEvent::TakenOver) {
            open.insert(key, at);
        }
        lines[at].last_at = lines[at].last_at.max(entry.last_at.unwrap_or(entry.at));
        *lines[at].counts.entry(&entry.node).or_default() += entry.count;
    }
    lines
}

impl Line<'_> {
    pub(super) fn node(&self) -> &str {
        if self.counts.len() > 1 { "-" } else { &self.first.node }
    }

    pub(super) fn text(&self) -> String {
        let first = self.first;
        let count = self.counts.values().sum::<u64>();
        if count == first.count {
            return sentence(first, with_id(&first.to_string(), first.child.as_ref(), id_text));
        }
        let (verb, to) = if first.event == HistoryEvent::Moved { ("moved", "to") } else { ("were taken over", "by") };
        let shares: Vec<_> = self.counts.iter().map(|(node, count)| format!("{count} {to} {node}")).collect();
        let from = first.member.as_deref().unwrap_or("other nodes");
        format!("{count} children {verb} from {from}{}: {}", over(first.at, self.last_at), shares.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn folded_moves_have_the_time_of_the_first_and_their_span() {
        let entry = |(second, node, count): (u64, &str, u64)| {
            let at = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
            let value = json!({"at": at, "node": node, "event": "taken_over", "count": count, "member": "c", "origin": ([1; 8], 1)});
            ("jobs", serde_json::from_value(value).unwrap())
        };
        let entries = [(0, "a", 301), (0, "b", 300), (10, "b", 1), (21, "b", 1)].map(entry);
        let lines = folded(&entries);
        assert_eq!((lines.len(), lines[0].first.at), (2, SystemTime::UNIX_EPOCH));
        assert_eq!(lines[0].text(), "602 children were taken over from c, over 10s: 301 by a, 301 by b");

        let mut deploy = entries.clone();
        for (_, entry) in deploy.iter_mut() {
            entry.event = HistoryEvent::Moved;
        }
        deploy[1].1.event = HistoryEvent::MemberJoined;
        assert_eq!(folded(&deploy).len(), 4, "a join separates the moves before and after it");
    }
}
