//! Inspects the bank with the program `haulout` of one revision, and compares the answers with the journal and the ledger.

use std::collections::BTreeMap;

use base64ct::{Base64, Encoding};
use serde_json::Value;

use super::transfers::{Books, Results};
use super::{DELIVERY_TIMEOUT, Story};
use crate::process::Revision;

impl Story<'_> {
    pub(super) fn inspect(&mut self, revision: Revision) -> Result<(), String> {
        self.check_status(revision)?;
        self.check_children(revision)?;
        self.check_descriptions(revision)?;
        self.check_jobs(revision)?;
        self.check_manual_run(revision)?;
        // The ledger is read first, so that the export is not older than any of its lines.
        self.ledger.read()?;
        let export = self.cluster.operate(revision, "store export")?;
        check_export(&export, &self.ledger.calls.transfers)
    }

    /// Every node must be up, and must have reported its version of haulout.
    fn check_status(&mut self, revision: Revision) -> Result<(), String> {
        let mut expected = BTreeMap::new();
        for node in self.cluster.nodes() {
            let version = self.cluster.operate(node.revision, "--version")?;
            expected.insert(node.name.clone(), version.trim().trim_start_matches("haulout ").to_owned());
        }
        let status = parse(&self.cluster.operate(revision, "status --json")?)?;
        let members = list(&status["scopes"][0]["members"])?;
        let up = members.iter().filter(|member| member["state"] == "up");
        let found: BTreeMap<_, _> = up.map(|member| (text(&member["name"]), text(&member["haulout"]))).collect();
        if found != expected {
            let states = Vec::from_iter(members.iter().map(|member| (text(&member["name"]), text(&member["state"]))));
            return Err(format!(
                "status has the versions {found:?} instead of {expected:?}, and the states {states:?}"
            ));
        }
        Ok(())
    }

    fn check_children(&mut self, revision: Revision) -> Result<(), String> {
        let listing = parse(&self.cluster.operate(revision, "children --json --limit 1000")?)?;
        let children = list(&listing["children"])?;
        for (id, run) in self.cluster.journal.children() {
            let listed = children.iter().find(|child| child["id"] == **id);
            if !listed.is_some_and(|child| child["node"] == *run.node && child["condition"] == "running") {
                return Err(format!("{id} runs on {}, but children lists it as {listed:?}", run.node));
            }
        }
        Ok(())
    }

    fn check_descriptions(&mut self, revision: Revision) -> Result<(), String> {
        let auditor = parse(&self.cluster.operate(revision, "describe auditor --json")?)?;
        let node = &auditor["explanation"]["child"]["node"];
        if !self.cluster.journal.running("auditor").iter().any(|run| *node == *run.node) {
            return Err(format!("describe names the wrong node: {auditor}"));
        }
        let job = parse(&self.cluster.operate(revision, "describe interest --json")?)?;
        if !job["periodic"]["finished_tick"].is_string() {
            return Err(format!("describe shows no finished tick: {job}"));
        }
        Ok(())
    }

    fn check_jobs(&mut self, revision: Revision) -> Result<(), String> {
        let listing = parse(&self.cluster.operate(revision, "jobs --json")?)?;
        let scope = &listing["scopes"][0];
        let ids = Vec::from_iter(list(&scope["jobs"])?.iter().map(|job| text(&job["id"])));
        if ids != ["interest"] || !list(&scope["missing"])?.is_empty() {
            return Err(format!("jobs lacks the job or the answer of a member: {listing}"));
        }
        if scope["jobs"][0]["periodic"]["is_failing"] != false {
            return Err(format!("jobs shows a failed tick: {listing}"));
        }
        Ok(())
    }

    /// The job runs on request, whichever revision its node has.
    fn check_manual_run(&mut self, revision: Revision) -> Result<(), String> {
        self.ledger.read()?;
        let before = self.ledger.calls.manual_runs.len();
        self.cluster.operate(revision, "run interest")?;
        self.cluster.wait_within(DELIVERY_TIMEOUT, "the manual run begins", |_| {
            self.ledger.read()?;
            Ok(self.ledger.calls.manual_runs.len() > before)
        })
    }
}

/// An export is one snapshot. So each transfer that it shows as debited is either credited, or waits in exactly one message or alarm.
fn check_export(export: &str, results: &Results) -> Result<(), String> {
    let mut cents = 0;
    let mut debits = Vec::new();
    let mut credits = Vec::new();
    let mut last_type = Value::Null;
    for line in export.lines() {
        let entry = parse(line)?;
        last_type = entry["type"].clone();
        let account = &value_of(&entry)?;
        if entry["type"] == "state" && account["debits"].is_array() {
            cents += amount(account)?;
            debits.extend(list(&account["debits"])?.iter().map(text));
            credits.extend(list(&account["credits"])?.iter().map(text));
        }
        if let Some(credit) = pending_credit(&entry) {
            cents += amount(credit)?;
            credits.push(text(&credit["token"]));
        }
    }
    if last_type != "end" {
        return Err("the export has no end".into());
    }
    let books = Books::check(&format!("{cents};{};{}", debits.join(" "), credits.join(" ")), results);
    books.and_then(|books| books.check_balanced()).map_err(|violation| format!("in the export, {violation}"))
}

/// Returns the value in a line of an export. The program of 0.2.0 has only the bytes of a state with a stamp, as the changelog says.
fn value_of(entry: &Value) -> Result<Value, String> {
    if entry["type"] != "state" || entry.get("value").is_some() {
        return Ok(entry["value"].clone());
    }
    let bytes =
        Base64::decode_vec(&text(&entry["base64"])).map_err(|error| format!("{entry} has no bytes: {error}"))?;
    rmp_serde::from_slice(&bytes).map_err(|error| format!("{entry} has no value: {error}"))
}

/// Returns the credit in a line of an export, if that line is a message or an alarm of a transfer.
fn pending_credit(entry: &Value) -> Option<&Value> {
    let message = &entry["message"];
    let is_of_transfer = message["request"] == "credit" || message["request"] == "release";
    is_of_transfer.then(|| &message["value"])
}

fn parse(json: &str) -> Result<Value, String> {
    serde_json::from_str(json).map_err(|error| format!("{json:.200} is not JSON: {error}"))
}

fn list(value: &Value) -> Result<&Vec<Value>, String> {
    value.as_array().ok_or_else(|| format!("{value} is not a list"))
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn amount(value: &Value) -> Result<i64, String> {
    value["cents"].as_i64().ok_or_else(|| format!("{value} has no cents"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_must_have_each_debited_transfer_exactly_once() {
        let debit = r#"{"type":"state","value":{"cents":-5,"debits":["1-0"],"credits":[]}}"#;
        let credit = r#"{"type":"state","value":{"cents":5,"debits":[],"credits":["1-0"]}}"#;
        let alarm = r#"{"type":"message","message":{"request":"release","value":{"token":"1-0","cents":5}}}"#;
        let smaller = r#"{"type":"message","message":{"request":"credit","value":{"token":"1-0","cents":4}}}"#;
        let end = r#"{"type":"end"}"#;
        for (lines, violation) in [
            (&[debit, credit, end][..], None),
            (&[debit, alarm, end], None),
            (&[debit, credit], Some("the export has no end")),
            (&[debit, end], Some("in the export, 1-0 was debited and not credited")),
            (&[debit, credit, alarm, end], Some("in the export, 1-0 was credited twice")),
            (&[debit, smaller, end], Some("in the export, the balances add up to -1")),
        ] {
            assert_eq!(check_export(&lines.join("\n"), &Results::default()).err().as_deref(), violation);
        }
    }
}
