//! Loads keys from the file and the environment variable that the configuration names.

use std::fs::File;
use std::io;
use std::path::Path;

use zeroize::Zeroizing;

use crate::config::key::{HOW_TO_MAKE, KEYS_MAX, Key, bare, encoding_error};
use crate::config::{Security, words};
use crate::error::StartNodeError;
use crate::text_file::{self, TextError};

/// A full keyring has less than 1 KiB. The rest is room for comments.
const FILE_MIB_MAX: u64 = 1;

/// Appends the keys from the file and the variable to those in the configuration.
pub(crate) fn load(security: &mut Security) -> Result<(), StartNodeError> {
    let Security::Keyring { keys, file, env } = security else { return Ok(()) };
    if let Some(path) = &file {
        keys.extend(from_file(path)?);
    }
    if let Some(name) = env {
        keys.extend(from_variable(name)?);
    }
    match (keys.len(), file) {
        (1..=KEYS_MAX, _) => Ok(()),
        (0, Some(path)) => {
            let reason = format!("it holds no key: make one with `{HOW_TO_MAKE}`");
            Err(StartNodeError::KeyText { place: path.display().to_string(), reason })
        }
        (count, _) => Err(StartNodeError::KeyCount { count }),
    }
}

fn from_file(path: &Path) -> Result<Vec<Key>, StartNodeError> {
    let text = read_text(path)?;
    let mut keys = Vec::new();
    for (index, line) in text.lines().enumerate() {
        // A carriage return alone also ends a comment. Otherwise the keys after it would be left out silently.
        let before_comments = line.split('\r').filter_map(|part| part.split('#').next());
        for word in before_comments.flat_map(words) {
            keys.push(read_key(word, || format!("{}, line {}", path.display(), index + 1))?);
        }
    }
    Ok(keys)
}

fn read_text(path: &Path) -> Result<Zeroizing<String>, StartNodeError> {
    let unreadable = |source| StartNodeError::KeyFile { path: path.to_owned(), source };
    let unusable = |reason| StartNodeError::KeyText { place: path.display().to_string(), reason };

    let file = File::open(path).map_err(unreadable)?;
    warn_of_readers(path, &file).map_err(unreadable)?;
    let bytes = text_file::read_to_end(file, FILE_MIB_MAX).map_err(|error| match error {
        TextError::Unreadable(source) => unreadable(source),
        error => unusable(format!("it {error}")),
    })?;
    text_file::decode(&bytes).map_err(|error| match bytes.len() {
        32 => unusable("it contains 32 raw bytes: encode them with the program `base64`".into()),
        _ => unusable(format!("it {error}")),
    })
}

/// Warns if the file is world-readable.
#[cfg(unix)]
fn warn_of_readers(path: &Path, file: &File) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;

    use crate::logging::line;

    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.permissions().mode() & 0o004 != 0 {
        let file = path.display().to_string();
        line!(
            NET,
            [file],
            warn!(%file, "everybody on this host can read the key file; make it readable only by the node's user")
        );
    }
    Ok(())
}

#[cfg(not(unix))]
fn warn_of_readers(_: &Path, _: &File) -> io::Result<()> {
    Ok(())
}

#[allow(clippy::disallowed_methods, reason = "the configuration names the variable")]
fn from_variable(name: &str) -> Result<Vec<Key>, StartNodeError> {
    let text = std::env::var(name).map_err(|_| StartNodeError::KeyVariable { name: name.to_owned() })?;
    let text = Zeroizing::new(text);
    words(bare(&text)).map(|word| read_key(word, || format!("environment variable {name}"))).collect()
}

fn read_key(word: &str, place: impl Fn() -> String) -> Result<Key, StartNodeError> {
    word.parse().map_err(|source| match encoding_error(word) {
        Some(form) => StartNodeError::KeyText { place: place(), reason: form.into() },
        None => StartNodeError::Key { place: place(), source },
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::fs;

    use super::*;

    fn key(n: u8) -> Key {
        Key::new([n; 32])
    }

    fn keyring(file: Option<&Path>, env: Option<&str>) -> Security {
        Security::Keyring { keys: vec![key(1)], file: file.map(Path::to_owned), env: env.map(str::to_owned) }
    }

    fn file(name: &str, text: impl AsRef<[u8]>) -> std::path::PathBuf {
        let path = std::env::temp_dir().join(format!("haulout-keys-{}-{name}", std::process::id()));
        fs::write(&path, text).expect("a file can be written");
        path
    }

    /// Goal: keys are read from a file, in its order, behind those of the configuration. Method: a file with comments and
    /// empty lines.
    #[test]
    fn keys_of_a_file_follow_those_of_the_configuration() {
        let text = format!("# first\n{}\n\n  {} # old\n", key(2).to_base64(), key(3).to_base64());
        let path = file("good", &text);
        let mut security = keyring(Some(&path), None);
        load(&mut security).expect("they are keys");
        fs::remove_file(&path).expect("it is there");
        assert_eq!(security.keys(), Some(&[key(1), key(2), key(3)][..]));
    }

    /// Goal: files are accepted as editors and exports write them. Method: one key, with the characters that they put around it.
    #[test]
    fn quotes_and_comments_around_a_key_are_ignored() {
        let text = key(2).to_base64();
        for written in [
            format!("\u{feff}{text}\r\n"),
            format!("\u{feff}# keys\n\"{text}\"\n"),
            format!("'{text}' # old"),
            format!("\t{text},"),
            format!("# keys\r{text}\r"),
        ] {
            let path = file("around", &written);
            let mut security = Security::Keyring { keys: Vec::new(), file: Some(path.clone()), env: None };
            load(&mut security).unwrap_or_else(|error| panic!("{written:?}: {error}"));
            fs::remove_file(&path).expect("it is there");
            assert_eq!(security.keys(), Some(&[key(2)][..]));
        }
    }

    /// Goal: a file that Windows PowerShell has saved gives the same keys. Method: UTF-16 with a mark, in both byte orders.
    #[test]
    fn a_file_may_be_utf_16() {
        let text = format!("\u{feff}# clé\r\n{}\r\n{}\r\n", key(2).to_base64(), key(3).to_base64());
        for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
            let path = file("wide", Vec::from_iter(text.encode_utf16().flat_map(bytes_of)));
            let keys = from_file(&path);
            fs::remove_file(&path).expect("it is there");
            assert_eq!(keys.expect("they are keys"), [key(2), key(3)]);
        }
    }

    /// Goal: the error says what a file contains instead of keys. Method: the output of programs that do not use base64 or UTF-8.
    #[test]
    fn what_a_file_holds_instead_of_keys_is_named() {
        let unmarked: Vec<u8> = key(2).to_base64().encode_utf16().flat_map(u16::to_le_bytes).collect();
        let huge = vec![b'\n'; (1 << 20) + 1];
        let hex = "0f".repeat(32).into_bytes();
        for (bytes, expected) in [
            (&unmarked[..], "is UTF-16 without a byte order mark: save it as UTF-8"),
            (&huge, "-instead: it is larger than the limit of 1 MiB"),
            (&[200; 32], "32 raw bytes"),
            (&[200; 31], "in line 1 that is not UTF-8"),
            (b"", "it holds no key"),
            (b"# to do\n", "it holds no key"),
            (&hex, "line 1: a key must be base64, but this is hexadecimal"),
        ] {
            let path = file("instead", bytes);
            let mut security = Security::Keyring { keys: Vec::new(), file: Some(path.clone()), env: None };
            let error = load(&mut security).expect_err(expected).to_string();
            fs::remove_file(&path).expect("it is there");
            assert!(error.contains(expected), "{error}");
        }
    }

    /// Goal: each load error names its remedy and shows no key. Method: each mistake once.
    #[test]
    fn what_can_not_be_loaded_is_named_and_not_shown() {
        let almost = &key(4).to_base64()[1..];
        let bad = file("bad", format!("\n{almost}\n"));
        let many = file("many", format!("{}\n", key(5).to_base64()).repeat(KEYS_MAX));
        for (security, expected) in [
            (keyring(Some(Path::new("/nowhere/keys")), None), "correct security.file"),
            (keyring(Some(&bad), None), "line 2"),
            (keyring(Some(&many), None), "17 keys"),
            (keyring(None, Some("HAULOUT_NO_SUCH_VARIABLE")), "correct security.env"),
        ] {
            let error = load(&mut security.clone()).expect_err("it can't be loaded").to_string();
            assert!(error.contains(expected) && !error.contains(almost), "{error}");
        }
        for path in [bad, many] {
            fs::remove_file(path).expect("it is there");
        }
        let mut empty = Security::Keyring { keys: Vec::new(), file: None, env: None };
        assert_matches!(load(&mut empty), Err(StartNodeError::KeyCount { count: 0 }));
    }
}
