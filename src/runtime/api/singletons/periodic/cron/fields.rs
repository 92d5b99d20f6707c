//! Says which field of a cron expression is wrong or ambiguous, and what to write instead. Only croner decides what a field means.

use croner::Cron;
use croner::errors::CronError;
use croner::parser::CronParser;

/// The positions of the fields in an expression that has all seven.
const MINUTE: usize = 1;
const HOUR: usize = 2;
const DAY: usize = 3;
const WEEKDAY: usize = 5;
const YEAR: usize = 6;

/// What one field takes.
struct Field {
    name: &'static str,
    /// The lowest and the highest value.
    numbers: [&'static str; 2],
    /// The same as names.
    names: Option<[&'static str; 2]>,
}

const FIELDS: [Field; 7] = [
    Field { name: "second", numbers: ["0", "59"], names: None },
    Field { name: "minute", numbers: ["0", "59"], names: None },
    Field { name: "hour", numbers: ["0", "23"], names: None },
    Field { name: "day of the month", numbers: ["1", "31"], names: None },
    Field { name: "month", numbers: ["1", "12"], names: Some(["JAN", "DEC"]) },
    Field { name: "day of the week", numbers: ["0", "7"], names: Some(["SUN", "SAT"]) },
    Field { name: "year", numbers: ["1970", "5000"], names: None },
];

/// The text of each field. A field that is left out is `None`, and all are `None` in an expression such as `@daily`.
pub(super) struct Fields<'a>([Option<&'a str>; 7]);

impl<'a> Fields<'a> {
    pub(super) fn of(expression: &'a str) -> Self {
        let mut fields = [None; 7];
        let texts = Vec::from_iter(expression.split_whitespace());
        let first = match texts.len() {
            5 => MINUTE,
            6 | 7 => 0,
            _ => return Fields(fields),
        };
        for (field, text) in fields[first..].iter_mut().zip(texts) {
            *field = Some(text);
        }
        Fields(fields)
    }

    /// Whether the minute and the hour have no `*`.
    pub(super) fn has_fixed_times(&self) -> bool {
        [MINUTE, HOUR].iter().all(|index| self.0[*index].is_some_and(|text| !text.contains('*')))
    }

    /// Returns advice if an expression with seven fields has a number for a day of the week. The schedulers that have seven fields count
    /// from Sunday as 1.
    pub(super) fn explain_numbered_weekdays(&self) -> Option<String> {
        self.0[YEAR]?;
        let text = self.0[WEEKDAY]?;
        // A number after `#` counts weeks, and a number after `/` is a step.
        let mut days = text.split(',').filter_map(|item| item.split(['#', '/']).next());
        if !days.any(|day| day.contains(|sign: char| sign.is_ascii_digit())) {
            return None;
        }
        Some(format!(
            "with seven fields, 1 may mean Sunday or Monday, so write the days of the week in {text:?} as names, such as MON-FRI"
        ))
    }

    /// Returns advice if croner lets either day field match, while a crontab needs both to match because one of them begins with `*`.
    pub(super) fn explain_stepped_days(&self, cron: &Cron) -> Option<String> {
        let pattern = &cron.pattern;
        if pattern.matches_dom_and_dow() || pattern.is_dom_wildcard() || pattern.is_dow_wildcard() {
            return None;
        }
        if pattern.days.values().len() == 31 && pattern.days_of_week.values().len() == 7 {
            return None;
        }
        let is_stepped = |index: &usize| self.0[*index].is_some_and(|text| text.starts_with(['*', '?']));
        let index = [DAY, WEEKDAY].into_iter().find(is_stepped)?;
        let stepped = self.0[index]?;
        let ranged = stepped.replace(['*', '?'], &FIELDS[index].numbers.join("-"));
        Some(format!(
            "because of {stepped:?}, a crontab needs both day fields to match, and other schedulers need only one; write SUN#1 for the \
             first Sunday of the month, put + before the day of the week to need both, or write {ranged} to need only one"
        ))
    }

    /// Returns the reason for an error of croner, whose own text does not name the field.
    pub(super) fn explain_error(&self, error: &CronError) -> String {
        for (index, text) in self.0.iter().enumerate() {
            let Some(text) = text.filter(|text| !is_valid(index, text)) else { continue };
            let Field { name, numbers: [min, max], names } = &FIELDS[index];
            let item = text.split(',').find(|item| !is_valid(index, item)).unwrap_or(text);
            if let Some(advice) = explain_backward_range(index, item) {
                return format!("the range {item:?} in its {name} runs backwards, so {advice}");
            }
            if let Some(written) = with_range(index, item) {
                return format!("the step {item:?} in its {name} needs a range, so write {written}");
            }
            let signs = match index {
                DAY => ", as well as L for the last day, and W as in 15W",
                WEEKDAY => ", as well as #1 to #5 as in SUN#1, and L as in FRIL",
                _ => "",
            };
            let names = names.map(|[first, last]| format!(" or {first} to {last}")).unwrap_or_default();
            return format!(
                "{item:?} is invalid in its {name}, which takes {min} to {max}{names}, *, lists with commas, ranges with -, and steps \
                 after * or a range, such as */2{signs}"
            );
        }
        error.to_string()
    }
}

/// Whether croner accepts this text in the field with this position.
fn is_valid(index: usize, text: &str) -> bool {
    let mut fields = ["*"; 7];
    fields[index] = text;
    CronParser::new().parse(&fields.join(" ")).is_ok()
}

/// Returns the form with a range for a step that has only a start, as Quartz allows.
fn with_range(index: usize, item: &str) -> Option<String> {
    let (start, step) = item.split_once('/')?;
    let [_, max] = FIELDS[index].numbers;
    let written = format!("{start}-{max}/{step}");
    is_valid(index, &written).then_some(written)
}

/// Returns what to write instead of an invalid range, if the reverse range is valid.
fn explain_backward_range(index: usize, item: &str) -> Option<String> {
    let (range, step) = item.split_once('/').unwrap_or((item, ""));
    let sign = if range.starts_with('+') { "+" } else { "" };
    let (start, end) = range.trim_start_matches('+').split_once('-')?;
    if is_valid(index, range) || !is_valid(index, &format!("{end}-{start}")) {
        return None;
    }
    if index == YEAR {
        return Some(format!("write {end}-{start}"));
    }
    if !step.is_empty() {
        return Some("list its values with commas".into());
    }
    let field = &FIELDS[index];
    let [min, max] = field.names.filter(|_| start.starts_with(char::is_alphabetic)).unwrap_or(field.numbers);
    let span =
        |from: &str, to: &str| if from.eq_ignore_ascii_case(to) { from.to_owned() } else { format!("{from}-{to}") };
    Some(format!("write {sign}{},{}", span(start, max), span(min, end)))
}
