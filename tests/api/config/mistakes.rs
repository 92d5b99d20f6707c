//! Common configuration mistakes, each with the first line of its error.

use haulout::Config;

use super::secrets::KEY;

/// Returns the error for a file, from the parser or from the check.
fn error_of(text: &str) -> String {
    match toml::from_str::<Config>(text) {
        Err(error) => error.message().to_owned(),
        Ok(config) => config.check().expect_err(text).reasons.swap_remove(0),
    }
}

/// Goal: the first line names the cause and the remedy. Method: one mistake per file.
#[test]
fn the_first_line_names_the_cause() {
    let url_safe = KEY.replace('A', "-");
    let hex = "0f".repeat(32);
    let keys = |key: &str| format!("[security]\nmode = \"keyring\"\nkeys = [\"{key}\"]");
    for (text, expected) in [
        ("seed = [\"10.0.0.5:7946\"]", "unknown field `seed`: did you mean `seeds`?"),
        ("bind = \"10.0.0.5\"", "bind \"10.0.0.5\" has no port: write 10.0.0.5:7946"),
        (
            "sync_interval = 5",
            "sync_interval is 5, without a unit: write \"5s\" for seconds or \"5ms\" for milliseconds",
        ),
        ("profile = \"moon\"", "profile is \"moon\": write \"local\", \"lan\" or \"wan\""),
        ("seeds = [\"http://db:7946\"]", "seed \"http://db:7946\" is a URL: write db:7946"),
        ("children_max = 5", "unknown field `children_max`: move it below [limits]"),
        ("[limits]\nchildren = 5", "unknown field `children` in [limits]: did you mean `children_max`?"),
        (
            "[security]\nmode = \"plaintext\"\nseeds = [\"a:1\"]",
            "unknown field `seeds` in [security]: move it above [security], because all fields after a table header belong to \
             that table",
        ),
        ("[security]\nmode = \"key\"", "security.mode is \"key\": write \"keyring\" or \"plaintext\""),
        (
            "[security]\nmode = \"plaintext\"\nfile = \"/keys\"",
            "security.mode is \"plaintext\", which has no keys: write \"keyring\", or remove security.file",
        ),
        (
            &format!("[security]\nenv = \"{KEY}\""),
            "security.env contains a key: write the name of an environment variable, or keys = [\"...\"]; replace the key if \
             others may have read it",
        ),
        (
            &keys(&hex),
            "security.keys has an invalid key in entry 1: a key must be base64, but this is hexadecimal: convert it with \
             `xxd -r -p | base64`",
        ),
        (
            &keys(&url_safe),
            "security.keys has an invalid key in entry 1: a key must be standard base64, but this is URL-safe base64: replace - \
             with + and _ with /, and end it with =",
        ),
        (&keys(&KEY[..43]), "security.keys has an invalid key in entry 1: a key must end with =: add it"),
    ] {
        assert_eq!(error_of(text), expected, "{text}");
    }
}
