//! Detects the setups in which SQLite opens without an error, and then loses commits or uses another file than was meant.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::Connection;

use super::errors::classify;
use super::{POLL_INTERVAL, sleep};
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::store::transactions::Result;
use crate::runtime::store::{invalid, now};

/// How long a process that shares the directory may take from locking the file to creating its `-shm` file.
const OPENING_TIME_MAX: Duration = Duration::from_secs(2);

/// Warns of a path that other libraries would decode. It keeps its meaning, because released nodes have their data there.
pub(super) fn check_spelling(path: &str) {
    if has_percent_escape(path) {
        line!(
            NODE,
            [path],
            warn!(
                %path,
                "the SQLite path is not percent-decoded, so other libraries may open another file; write it without escapes"
            )
        );
    }
}

/// Warns of an SQLite that can lose commits, and refuses a file whose write-ahead log would stay in a container.
///
/// A snapshot is allowed in that container, because an export is how the commits in its log are saved.
pub(super) fn check_file(path: &Path, is_snapshot: bool) -> Result<()> {
    if has_wal_reset_bug(rusqlite::version_number()) {
        line!(
            NODE,
            [],
            warn!(
                version = rusqlite::version(),
                "this SQLite can lose commits if several connections write to the file; update rusqlite to 0.39 or later"
            )
        );
    }

    // SQLite follows symbolic links before it names the other two files.
    let Ok(path) = path.canonicalize() else { return Ok(()) };
    let Ok(mounts) = std::fs::read("/proc/self/mountinfo") else { return Ok(()) };
    if !is_mounted_alone(&mounts, &path) {
        return Ok(());
    }
    if is_open_elsewhere(&path)? {
        return Err(invalid(
            "the SQLite file is mounted without its directory, and is in use outside this container: mount the directory instead",
        ));
    }
    if is_snapshot {
        return Ok(());
    }
    Err(invalid(format!(
        "the SQLite file {} is mounted without its directory, so its latest commits would be lost with this container: mount the \
         directory instead. If an earlier container was killed, first copy the file that ends in -wal from it into that directory",
        path.display()
    )))
}

fn has_percent_escape(path: &str) -> bool {
    path.as_bytes().windows(3).any(|window| window[0] == b'%' && window[1..].iter().all(u8::is_ascii_hexdigit))
}

/// See <https://sqlite.org/wal.html#walresetbug>. The fix of 3.51.3 was backported to 3.44.6 and 3.50.7.
fn has_wal_reset_bug(version: i32) -> bool {
    !matches!(version, 3_044_006..3_045_000 | 3_050_007..3_051_000 | 3_051_003..)
}

/// Whether the file is a mount point, and its `-wal` and `-shm` files are not.
fn is_mounted_alone(mountinfo: &[u8], path: &Path) -> bool {
    let is_mounted = |suffix| {
        // The fifth field is the mount point, with these characters in octal.
        let escape = |byte: &u8| match byte {
            b' ' | b'\t' | b'\n' | b'\\' => format!("\\{byte:03o}").into_bytes(),
            _ => vec![*byte],
        };
        let field: Vec<u8> = beside(path, suffix).as_os_str().as_encoded_bytes().iter().flat_map(escape).collect();
        mountinfo.split(|byte| *byte == b'\n').any(|line| line.split(|byte| *byte == b' ').nth(4) == Some(&field))
    };
    is_mounted("") && !(is_mounted("-wal") && is_mounted("-shm"))
}

/// Every connection in WAL mode holds a shared lock on the file itself, and has a `-shm` file beside it. So a lock without that file
/// belongs to a process that sees another directory.
fn is_open_elsewhere(path: &Path) -> Result<bool> {
    let deadline = now() + OPENING_TIME_MAX;
    while !beside(path, "-shm").exists() {
        let locked = Connection::open(path).and_then(|connection| {
            connection.busy_timeout(Duration::ZERO)?;
            connection.execute_batch("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; ROLLBACK")
        });
        match locked.map_err(classify) {
            Err(StoreError::Timeout) if now() < deadline => sleep(POLL_INTERVAL * 10),
            Err(StoreError::Timeout) => return Ok(true),
            result => return result.map(|()| false),
        }
    }
    Ok(false)
}

fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_escape_counts_as_one() {
        assert!(["a%20b.db", "%2Fa", "a%c3"].into_iter().all(has_percent_escape));
        assert!(!["a b.db", "100%.db", "%2", "%2g"].into_iter().any(has_percent_escape));
    }

    #[test]
    fn the_versions_with_the_fix_are_known() {
        assert!([3_037_000, 3_044_005, 3_045_000, 3_050_006, 3_051_000, 3_051_002].into_iter().all(has_wal_reset_bug));
        assert!(![3_044_006, 3_050_007, 3_051_003, 3_053_002].into_iter().any(has_wal_reset_bug));
    }

    #[test]
    fn a_mounted_file_is_found_in_the_mount_table() {
        let points = ["/", "/data", r"/app/my\040shop.db", "/all.db", "/all.db-wal", "/all.db-shm"];
        let table = points.map(|point| format!("36 35 98:0 /host.db {point} rw - ext4 /dev/sda1 rw\n")).concat();
        let check = |path: &str| is_mounted_alone(table.as_bytes(), Path::new(path));
        assert!(check("/app/my shop.db"));
        assert!(!["/data/shop.db", "/host.db", "/all.db"].into_iter().any(check));
    }
}
