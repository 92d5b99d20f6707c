//! What a status says about the saved fields that its members do not know.

use super::status::{Observations, UnknownField};
use super::{Problem, ProblemKind, ScopeStatus};
use crate::base::sort::sort_by;

impl UnknownField {
    fn owner(&self) -> String {
        self.table.as_ref().map_or("the saved state".into(), |table| format!("a row of the table {table}"))
    }

    fn problem(&self, text: String) -> Problem {
        Problem { child: Some(self.child.clone()), since: Some(self.since), ..Problem::new(ProblemKind::Child, text) }
    }
}

impl ScopeStatus {
    /// Returns what an operator should know, although nothing fails. These are not among the [`problems`](Self::problems).
    ///
    /// A notice names a field that actors [keep in the store](crate::manual::actor_state#removing-a-field) although their type does not
    /// know it, if the field has data and no newer version has written it. A node finds such a field when it loads a state or puts a row,
    /// and in a sample of the rows that it reads. The notice stays for a day after that, unless the node ends or the states lose the field.
    ///
    /// # Example
    /// ```
    /// # fn example(status: haulout::admin::ScopeStatus) {
    /// for notice in status.notices() {
    ///     println!("{}", notice.text);
    /// }
    /// # }
    /// ```
    pub fn notices(&self) -> Vec<Problem> {
        let mut notices = Vec::new();
        for field in self.unknown_fields(|seen| &seen.unexplained_fields) {
            let UnknownField { kind, name, child, .. } = field;
            // haulout gives such a name to data that it has set aside, which may be newer than what the actor has loaded.
            let condition = if name.ends_with('~') {
                "it was written while the field had another name, so merge it into that field, and then"
            } else {
                "if the service no longer needs the field,"
            };
            notices.push(field.problem(format!(
                "actors of the kind {kind} keep the unknown field {name:?} in {}, for example in {child}: {condition} declare it with \
                 #[serde(default, skip_serializing)], or call drop_unknown_fields in a handler",
                field.owner()
            )));
        }
        notices
    }

    pub(super) fn field_problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for field in self.unknown_fields(|seen| &seen.blocking_fields) {
            let UnknownField { kind, name, child, .. } = field;
            problems.push(field.problem(format!(
                "handlers of the kind {kind} are undone, because {} has the unknown field {name:?}, for example in {child}: deploy a \
                 version that has the field, or declare a new version if the field was removed",
                field.owner()
            )));
        }
        problems
    }

    /// Returns every field once, because the remedy needs them all. Each member reports only a few.
    fn unknown_fields(&self, reported: fn(&Observations) -> &Vec<UnknownField>) -> Vec<&UnknownField> {
        let mut fields = Vec::from_iter(self.observations().flat_map(reported));
        sort_by(&mut fields, |a, b| (&a.kind, &a.table, &a.name, a.since).cmp(&(&b.kind, &b.table, &b.name, b.since)));
        fields.dedup_by_key(|field| (&field.kind, &field.table, &field.name));
        fields
    }
}
