//! Keeps keys out of messages. Users put keys in the wrong fields, so everything that a message quotes goes through [`quoted`].

/// The minimum length of a string that may be a mistyped key. Half a key has 22 characters.
const RUN_MIN: usize = 32;

/// Whether `text` contains a key or most of one. Names, paths and addresses do not match. An id of 64 hexadecimal digits does, because a
/// key may be written that way.
pub(crate) fn is_secret(text: &str) -> bool {
    text.split(|c| !is_key_char(c)).any(is_secret_run)
}

/// Returns `text` with every key replaced by `(hidden)`.
pub(crate) fn hide(text: &str) -> String {
    let mut hidden = String::with_capacity(text.len());
    for part in text.split_inclusive(|c| !is_key_char(c)) {
        let (run, end) = part.split_at(part.trim_end_matches(|c| !is_key_char(c)).len());
        hidden.push_str(if is_secret_run(run) { "(hidden)" } else { run });
        hidden.push_str(end);
    }
    hidden
}

fn is_key_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "+/=_-".contains(c)
}

fn is_secret_run(run: &str) -> bool {
    run.len() >= RUN_MIN && (is_random(run) || is_encoded(run))
}

/// Formats user input for a message: in quotes, or as a note that it is hidden.
pub(crate) fn quoted(text: &str) -> String {
    if is_secret(text) {
        format!("(hidden, because it looks like a key: {} characters)", text.chars().count())
    } else {
        format!("{text:?}")
    }
}

/// Whether `text`, which should be a name or a path, contains a key. Stricter than [`is_secret`], because a match stops a node from
/// starting.
pub(crate) fn is_key(text: &str) -> bool {
    let is_whole = |run: &str| is_padded(run) || run.len() == 43 && is_random(run);
    text.split(|c| !is_key_char(c)).any(is_whole)
}

/// Whether `run` has the length and padding of a key in base64, which other strings are unlikely to have.
fn is_padded(run: &str) -> bool {
    (40..=44).contains(&run.len()) && run.ends_with('=')
}

/// Whether `run` is 32 bytes in base64 or hexadecimal, even if they are not random.
fn is_encoded(run: &str) -> bool {
    let has = |is: fn(&u8) -> bool| run.as_bytes().iter().any(is);
    let is_word = run.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let is_hex = run.len() >= 64 && run.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_padded(run)
        || run.len() == 43 && is_word && has(u8::is_ascii_uppercase) && !has(u8::is_ascii_lowercase)
        || is_hex && has(u8::is_ascii_digit) && has(u8::is_ascii_alphabetic)
}

/// Whether lower-case letters, upper-case letters and digits alternate as often as in random base64. There, the character class changes at
/// two of three positions, and rarely at fewer than two of five. In names and paths it changes at one of three. For a string that has the
/// length of a key and does not look like a path, the threshold is one of four.
fn is_random(run: &str) -> bool {
    let class = |byte: &u8| match byte {
        b'a'..=b'z' => 0,
        b'A'..=b'Z' => 1,
        b'0'..=b'9' => 2,
        _ => 3,
    };
    let classes: Vec<u8> = run.as_bytes().iter().map(class).collect();
    let changes = classes.array_windows().filter(|[last, next]| last != next).count();
    let is_path = run.starts_with('/') || run.matches('/').count() > 2 || run.contains(['-', '_']);
    let may_be_key =
        (40..=44).contains(&run.len()) && !is_path && run.contains(|c: char| c.is_ascii_digit() || c == '+');
    let is_mixed = classes.contains(&0) && classes.contains(&1);
    is_mixed && (changes * 5 >= run.len() * 2 || may_be_key && changes * 4 >= run.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Key;

    /// Goal: a key is recognised in any context, even with common mistakes. Method: many keys, each whole and truncated, alone and inside
    /// other text.
    #[test]
    fn a_key_is_recognised_in_every_form() {
        let mut state = 7_u64;
        let mut byte = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 56) as u8
        };
        for _ in 0..2_000 {
            let text = Key::new(std::array::from_fn(|_| byte())).to_base64();
            let url_safe = text.replace('+', "-").replace('/', "_");
            for written in [&text, &text[1..], &text[..43], &url_safe, &format!("key={text}#1"), &format!("a:{text}:1")]
            {
                assert!(is_secret(written), "{written}");
                for message in [quoted(written), hide(&format!("line 3: {written}, and more"))] {
                    assert!(!message.contains(&text[8..16]), "{message}");
                }
            }
        }
        for dull in [[0; 32], [1; 32], [255; 32]] {
            let text = Key::new(dull).to_base64();
            assert!(is_secret(&text) && is_key(&text));
        }
        assert!(is_secret(&"0f".repeat(32)));
    }

    /// Goal: random-looking strings that are not keys do not stop a node from starting. Method: a container id, and a path with a hash.
    #[test]
    fn ids_and_hashes_are_not_keys() {
        assert!(!is_key(&"0f".repeat(32)));
        assert!(!is_key("/nix/store/y8zrvy7kjd3jsbkh8j3ckfqmj4b6sw5h-Checkout/keys"));
    }

    /// Goal: messages still quote ordinary input. Method: a variety of long names, paths and addresses.
    #[test]
    fn names_and_paths_are_shown() {
        for text in [
            "",
            "10.0.0.5:7946",
            "/var/lib/kubernetes/secrets/checkout-production/haulout-keys",
            "/Users/Somebody/Documents/Checkout2/haulout/Keys",
            "C:\\Program Files\\Checkout\\haulout\\keys.txt",
            "checkout-2-headless-production-eu-west-1-internal:7946",
            "550e8400-e29b-41d4-a716-446655440000",
            "CHECKOUT_PRODUCTION_EU_WEST_1_HAULOUT_KEYRING",
            "RabbitMqConsumerOfTheCheckoutServiceInProduction",
        ] {
            assert_eq!((quoted(text), hide(text)), (format!("{text:?}"), text.to_owned()));
            assert!(!is_key(text));
        }
    }
}
