//! Reads the text files that people give to haulout: keys, certificates, configurations, requests and scenarios.
//!
//! A file is UTF-8, with or without a byte order mark, or UTF-16 with a mark, as Windows PowerShell saves it. The standard library decodes
//! both, so the default build needs no crate for encodings. All buffers are erased when they are dropped, because a file may hold keys.
//!
//! The module is public only for the program `haulout`, the simulator and the examples. Any release may change it.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use thiserror::Error;
use zeroize::Zeroizing;

/// Why a file has no usable text. The message continues a sentence that begins with the name of the file.
#[derive(Debug, Error)]
pub enum TextError {
    /// The operating system has reported an error.
    #[error("cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    /// The file has more than this many MiB, or has no end.
    #[error("is larger than the limit of {0} MiB: check that it is the right file")]
    TooLarge(u64),
    /// The line with this number is in another encoding, such as Latin-1.
    #[error("has a character in line {0} that is not UTF-8: save the file as UTF-8")]
    NotUtf8(usize),
    /// The file has a NUL character, or is damaged UTF-16.
    #[error("is not text, or is UTF-16 without a byte order mark: save it as UTF-8")]
    NotText,
}

/// Returns the text of a file that has at most `mib_max` MiB.
pub fn read(path: &Path, mib_max: u64) -> Result<Zeroizing<String>, TextError> {
    decode(&read_bytes(path, mib_max)?)
}

/// Returns the bytes of a file that has at most `mib_max` MiB.
pub fn read_bytes(path: &Path, mib_max: u64) -> Result<Zeroizing<Vec<u8>>, TextError> {
    read_to_end(File::open(path)?, mib_max)
}

/// Returns the bytes of a source that has at most `mib_max` MiB. It counts them while it reads, because a pipe or a device has no size.
pub fn read_to_end(source: impl Read, mib_max: u64) -> Result<Zeroizing<Vec<u8>>, TextError> {
    let bytes_max = mib_max << 20;
    // This is enough for a file with keys. A buffer that grows would leave them in freed memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(64 << 10));
    let len = source.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if len as u64 > bytes_max {
        return Err(TextError::TooLarge(mib_max));
    }
    Ok(bytes)
}

/// Returns the text that these bytes of a file encode.
pub fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, TextError> {
    let bytes = to_utf8(bytes)?;
    if bytes.contains(&0) {
        return Err(TextError::NotText);
    }
    match str::from_utf8(&bytes) {
        Ok(text) => Ok(Zeroizing::new(text.to_owned())),
        Err(error) => {
            let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
            Err(TextError::NotUtf8(line))
        }
    }
}

/// Removes a byte order mark, and converts UTF-16. Any other bytes are returned unchecked.
pub(crate) fn to_utf8(bytes: &[u8]) -> Result<Zeroizing<Vec<u8>>, TextError> {
    let converted = match bytes {
        [0xff, 0xfe, text @ ..] => String::from_utf16le(text).map(String::into_bytes),
        [0xfe, 0xff, text @ ..] => String::from_utf16be(text).map(String::into_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] | text => Ok(text.to_vec()),
    };
    converted.map(Zeroizing::new).map_err(|_| TextError::NotText)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const TEXT: &str = "name = \"海豹 🦭\"\r\n";

    fn utf16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes_of).collect()
    }

    #[test]
    fn each_encoding_gives_the_same_text() {
        let marked = format!("\u{feff}{TEXT}");
        for bytes in [TEXT.into(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes), marked.into()] {
            assert_eq!(*decode(&bytes).unwrap(), TEXT, "{bytes:?}");
        }
    }

    /// Goal: no character is replaced silently. Method: Latin-1, UTF-16 without a mark, half of a surrogate pair, and UTF-32.
    #[test]
    fn other_encodings_are_refused() {
        assert_matches!(decode(b"\n# caf\xe9\n"), Err(TextError::NotUtf8(2)));
        for bytes in [&utf16(TEXT, u16::to_le_bytes)[..], b"\xff\xfe\x3e\xd8", b"\xff\xfe\0\0a\0\0\0"] {
            assert_matches!(decode(bytes), Err(TextError::NotText), "{bytes:?}");
        }
    }

    #[test]
    fn the_limit_is_exact_and_ends_an_endless_source() {
        assert_eq!(read_to_end(io::repeat(b'a').take(1 << 20), 1).unwrap().len(), 1 << 20);
        assert_matches!(read_to_end(io::repeat(b'a').take((1 << 20) + 1), 1), Err(TextError::TooLarge(1)));
        assert_matches!(read_to_end(io::repeat(0), 1), Err(TextError::TooLarge(1)));
    }
}
