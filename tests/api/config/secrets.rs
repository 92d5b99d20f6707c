//! No configuration causes a key to be printed.

use haulout::{Config, Key};

pub(crate) const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// A random number generator whose seed is printed on failure.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 33) % end as u64) as usize
    }

    fn pick<'a>(&mut self, from: &[&'a str]) -> &'a str {
        from[self.below(from.len())]
    }
}

/// Returns a key as people write it, possibly with a mistake.
fn written(random: &mut Random) -> (String, String) {
    let key = Key::new(std::array::from_fn(|_| random.below(256) as u8)).to_base64();
    let text = match random.below(6) {
        0 => key[1..].to_owned(),
        1 => key[..43].to_owned(),
        2 => key.replace('+', "-").replace('/', "_"),
        3 => format!(" '{key}' "),
        4 => format!("{key},{key}"),
        _ => key.clone(),
    };
    (key, text)
}

/// Goal: a misplaced key appears in no error message, including the source line that parsers quote, and in no `Debug` output. Method: keys
/// as the value and as the name of every field, of every type and in every table, each on its own line. Each parsed configuration is also
/// serialized and parsed again.
#[test]
fn no_field_shows_a_key() {
    const TABLES: [&str; 3] = ["", "[security]\n", "[limits]\n"];
    const FIELDS: [&str; 28] = [
        "cluster",
        "name",
        "bind",
        "advertise",
        "seeds",
        "profile",
        "sync_interval",
        "settle_timeout",
        "confirm_timeout",
        "check_source",
        "begin_alone",
        "security",
        "limits",
        "mode",
        "allow_beyond_loopback",
        "keys",
        "file",
        "env",
        "scopes_max",
        "datagram_buffer_bytes",
        "key",
        "secret",
        "keyring",
        "reasons",
        "Keys",
        "HAULOUT_KEYS",
        "backoff_max",
        "leave_timeout",
    ];
    let mut misplaced = 0;
    for seed in 0..6_000 {
        let mut random = Random(seed);
        let (key, text) = written(&mut random);
        let field = random.pick(&FIELDS);
        let line = match random.below(5) {
            0 => format!("{field} = [\"{text}\"]"),
            1 => format!("{field} = {{ inner = [[\"{text}\"]] }}"),
            2 => format!("\"{text}\" = true"),
            _ => format!("{field} = \"{text}\""),
        };
        let mode = random.pick(&["", "mode = \"keyring\"\n", "mode = \"plaintext\"\n", "mode = \"none\"\n"]);
        let (table, mode) = match random.pick(&TABLES) {
            "[security]\n" if field != "mode" => ("[security]\n", mode),
            table => (table, ""),
        };
        let file = format!("{table}{mode}{line}\n");
        let shown = match toml::from_str::<Config>(&file) {
            Err(error) => error.to_string(),
            Ok(config) => {
                let written = toml::to_string(&config).unwrap();
                assert_eq!(toml::from_str::<Config>(&written).as_ref(), Ok(&config), "seed {seed}: {written}");
                let checked = config.check();
                misplaced += usize::from(checked.is_err());
                format!(
                    "{config:?} {config:#?} {checked:?} {}",
                    checked.clone().err().map_or(String::new(), |e| e.to_string())
                )
            }
        };
        assert!(!shown.contains(&key[4..16]) && !shown.contains(&key[20..32]), "seed {seed}: {file}{shown}");
    }
    assert!(misplaced > 3_000, "most are refused by the check: {misplaced}");
}

#[test]
fn a_duplicate_field_shows_no_key() {
    let config: Config =
        serde_json::from_str(&format!(r#"{{"{KEY}": 1, "{KEY}": 2}}"#)).expect("no error of the parser");
    assert!(!config.check().expect_err("an unknown field").to_string().contains(KEY));
}
