//! Wipes the write-ahead log, so that erased secrets do not remain in it.
//!
//! SQLite truncates the log but leaves its bytes in the disk's blocks, so they are overwritten
//! first. The order matters:
//!
//! 1. A checkpoint moves everything into the database file and syncs it. From then on no connection
//!    reads the log, and the next write restarts it. There is no other writer, because the process
//!    lock is held.
//! 2. The log's header is overwritten and synced. After a crash, SQLite treats a log without a
//!    header as empty. With a header it would mistake old pages of a half-overwritten log for new
//!    ones.
//! 3. The rest is overwritten and synced, and the log is truncated.
//!
//! SQLite holds no locks on this file, so opening and closing it here releases none. On storage
//! that does not overwrite in place (SSDs, copy-on-write file systems), the old bytes remain until
//! the storage clears them.

use std::io::{self, ErrorKind, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use rusqlite::Connection;

use super::open::failed;
use super::{StoreError, disk_failed};

/// The length of the log's header, in bytes.
const HEADER: u64 = 32;
/// Bytes overwritten per write.
const CHUNK_BYTES: u64 = 1 << 16;

/// Overwrites and truncates the log of the database at `path`. Returns false, without losing data,
/// if a reader is active.
pub(super) fn wipe(connection: &Connection, path: &Path) -> Result<bool, StoreError> {
    if !checkpoint(connection, "RESTART")? {
        return Ok(false);
    }
    overwrite(path).map_err(|error| disk_failed(format_args!("the write-ahead log: {error}")))?;
    checkpoint(connection, "TRUNCATE")
}

fn checkpoint(connection: &Connection, mode: &str) -> Result<bool, StoreError> {
    let sql = format!("PRAGMA wal_checkpoint({mode})");
    let busy = connection.query_row(&sql, [], |row| row.get::<_, i64>(0));
    busy.map(|busy| busy == 0).map_err(|error| failed(&error))
}

fn overwrite(database: &Path) -> io::Result<()> {
    let mut name = database.as_os_str().to_owned();
    name.push("-wal");
    let mut log = match quorate_keystore::open_in_place(Path::new(&name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    let length = log.metadata()?.len();
    zero(&mut log, 0, length.min(HEADER))?;
    zero(&mut log, HEADER, length)
}

fn zero(file: &mut std::fs::File, from: u64, to: u64) -> io::Result<()> {
    file.seek(SeekFrom::Start(from))?;
    let mut left = to.saturating_sub(from);
    let zeros = vec![0; usize::try_from(CHUNK_BYTES).unwrap_or_default()];
    while left > 0 {
        let length = usize::try_from(left.min(CHUNK_BYTES)).unwrap_or_default();
        file.write_all(zeros.get(..length).unwrap_or_default())?;
        left = left.saturating_sub(CHUNK_BYTES);
    }
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_in_the_place_of_the_log_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let other = dir.path().join("other");
        std::fs::write(&other, "another's").unwrap();
        std::os::unix::fs::symlink(&other, dir.path().join("soft.db-wal")).unwrap();
        overwrite(&dir.path().join("soft.db")).unwrap_err();
        std::fs::hard_link(&other, dir.path().join("hard.db-wal")).unwrap();
        overwrite(&dir.path().join("hard.db")).unwrap_err();
        assert_eq!(std::fs::read(&other).unwrap(), b"another's");
    }

    /// Simulates a crash by copying both files.
    #[test]
    fn nothing_erased_stays_in_the_log_and_nothing_written_is_lost() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        std::fs::write(&path, "").unwrap();
        let connection = super::super::open::connect(&path).unwrap();
        let secret = [0xa7; 900];
        connection.execute_batch("CREATE TABLE t (id INTEGER PRIMARY KEY, body BLOB)").unwrap();
        let insert = "INSERT INTO t (body) VALUES (?1)";
        connection.execute(insert, [&secret[..]]).unwrap();
        connection.execute(insert, [&[1; 9][..]]).unwrap();
        connection.execute("DELETE FROM t WHERE id = 1", []).unwrap();
        let bytes = |name: &str| std::fs::read(dir.path().join(name)).unwrap();
        let holds = |bytes: &[u8]| bytes.windows(900).any(|window| window == secret);
        assert!(holds(&bytes("a.db-wal")), "the secret must be in the log before the wipe");

        assert!(checkpoint(&connection, "RESTART").unwrap());
        overwrite(&path).unwrap();
        let log = bytes("a.db-wal");
        assert!(!log.is_empty() && log.iter().all(|byte| *byte == 0));
        assert!(!holds(&bytes("a.db")));
        for side in ["", "-wal"] {
            let copy = dir.path().join(format!("crash.db{side}"));
            std::fs::write(copy, bytes(&format!("a.db{side}"))).unwrap();
        }
        let rows = |connection: &Connection| {
            let sql = "SELECT count(*) FROM t";
            connection.query_row(sql, [], |row| row.get::<_, i64>(0)).unwrap()
        };
        let crashed = super::super::open::connect(&dir.path().join("crash.db")).unwrap();
        assert_eq!(rows(&crashed), 1);

        // The connection still works.
        connection.execute(insert, [&[2; 9][..]]).unwrap();
        assert!(wipe(&connection, &path).unwrap());
        assert!(bytes("a.db-wal").is_empty());
        connection.execute(insert, [&[3; 9][..]]).unwrap();
        assert_eq!(rows(&connection), 3);
    }
}
