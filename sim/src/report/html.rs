//! The report of a run as a self-contained HTML page that makes no network requests.

use crate::base::trace::Digest;
use crate::results::recording::Recording;

const PAGE: &str = include_str!("report.html");
const STYLE: &str = include_str!("report.css");
const DATA: &str = include_str!("data.js");
const SCRIPT: &str = include_str!("report.js");

/// Returns the whole page.
pub fn page(recording: &Recording) -> String {
    // Serialising can't fail, because all map keys are strings and all numbers are finite.
    let json = serde_json::to_string(recording).unwrap_or_else(|error| format!("{{\"verdict\":\"{error}\"}}"));
    let data = inert(&json);
    let mut digest = Digest::default();
    digest.bytes(data.as_bytes());
    // The page's content security policy allows only scripts and styles with this nonce.
    fill(
        PAGE,
        &[
            ("{{nonce}}", &digest.to_string()),
            ("{{style}}", STYLE),
            ("{{script}}", &format!("{DATA}\n{SCRIPT}")),
            ("{{data}}", &data),
        ],
    )
}

/// Escapes JSON so that it can't open or close a tag. An id may be `</script>`.
fn inert(json: &str) -> String {
    json.replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026")
}

/// Replaces each placeholder. Inserted text is not scanned again, so it may itself look like a placeholder.
fn fill(template: &str, values: &[(&str, &str)]) -> String {
    let mut page = String::new();
    let mut rest = template;
    loop {
        let found = values.iter().filter_map(|&(mark, value)| Some((rest.find(mark)?, mark, value)));
        let Some((at, mark, value)) = found.min_by_key(|(at, ..)| *at) else { break };
        page.push_str(&rest[..at]);
        page.push_str(value);
        rest = &rest[at + mark.len()..];
    }
    page + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::recording::tests::recording;

    #[test]
    fn text_of_users_can_neither_end_the_data_nor_become_a_tag() {
        let mut recording = recording();
        recording.children[0] = "</script><script>alert(1)</script>{{style}}<!--".into();
        let page = page(&recording);
        assert!(!page.contains("alert(1)</script>"));
        let tags = page.matches("</script>").count();
        assert_eq!(tags, 2, "the data and the program");
        assert!(page.contains(r"\u003c/script\u003e\u003cscript\u003ealert(1)"));
    }

    #[test]
    fn a_page_asks_the_network_for_nothing_and_runs_only_its_own_program() {
        let page = page(&recording());
        assert!(page.contains("default-src 'none'"));
        for outside in ["http:", "https:", "src=", "href=", "@import", "url("] {
            assert!(!page.contains(outside), "{outside}");
        }
    }
}
