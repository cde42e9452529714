//! Records which shares were backed up and when, in a file beside the store that `backup create`
//! and the automatic backup write, and the running node reads.
//!
//! The file is informational; no decision depends on it. A missing or damaged line counts as not
//! backed up.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use quorate_core::id::KeyId;
use quorate_core::keys::PublicKeyPackage;
use quorate_file_guard::disk::{with_suffix, write_and_rename};
use quorate_node_state::keyring::known_key::position_of;
use quorate_node_state::time::WallTime;
use rustix::fs::{Mode, OFlags};

/// Maximum file size in bytes: enough for far more keys than a node may have.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// The latest backup of one key.
#[derive(Debug)]
struct LatestBackup {
    /// The epoch and attempt of the share.
    position: (u32, u32),
    written_at: WallTime,
}

/// The latest backups, by key id.
#[derive(Debug, Default)]
pub(crate) struct BackupTimes(BTreeMap<KeyId, LatestBackup>);

/// Parses a line of the file: the key id in hex, the epoch, the attempt and Unix milliseconds.
fn parse_line(line: &str) -> Option<(KeyId, LatestBackup)> {
    let mut words = line.split(' ');
    let mut key = [0; 32];
    hex::decode_to_slice(words.next()?, &mut key).ok()?;
    let epoch = words.next()?.parse().ok()?;
    let attempt = words.next()?.parse().ok()?;
    let written_at = WallTime::from_ms(words.next()?.parse().ok()?);
    Some((KeyId::from_bytes(key), LatestBackup { position: (epoch, attempt), written_at }))
}

impl BackupTimes {
    #[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
    pub(crate) fn read(store: &Path) -> Self {
        let mut bytes = Vec::new();
        // Root reads this file too: do not follow a link to another file, or block on a pipe.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = rustix::fs::open(with_suffix(store, ".backups"), flags, Mode::empty());
        let file = file.map(File::from).map_err(io::Error::from);
        let _unread = file.and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes));

        let text = String::from_utf8_lossy(&bytes);
        Self(text.lines().filter_map(parse_line).collect())
    }

    pub(crate) fn has(&self, key: &KeyId, position: (u32, u32)) -> bool {
        self.0.get(key).is_some_and(|backup| backup.position == position)
    }

    pub(super) fn latest(&self) -> Option<WallTime> {
        self.0.values().map(|backup| backup.written_at).max()
    }
}

/// Records for the node of this store that its shares of these sharings were backed up at `at_ms`
/// (Unix milliseconds).
///
/// # Errors
/// The folder of the store cannot be written.
pub fn note(store: &Path, sharings: &[PublicKeyPackage], at_ms: u64) -> io::Result<()> {
    let positions = sharings.iter().map(|public| (public.key_id(), position_of(public)));
    note_positions(store, positions, WallTime::from_ms(at_ms))
}

/// Like [`note`], for key ids with the epoch and attempt of each.
pub(crate) fn note_positions(
    store: &Path,
    positions: impl Iterator<Item = (KeyId, (u32, u32))>,
    written_at: WallTime,
) -> io::Result<()> {
    let mut known = BackupTimes::read(store).0;
    for (key, position) in positions {
        known.insert(key, LatestBackup { position, written_at });
    }
    let lines = known.iter().map(|(key, backup)| {
        let (epoch, attempt) = backup.position;
        let at_ms = backup.written_at.as_ms();
        format!("{key} {epoch} {attempt} {at_ms}\n")
    });
    let text: String = lines.collect();

    let path = with_suffix(store, ".backups");
    let draft = with_suffix(&path, &format!(".{}-{}", std::process::id(), written_at.as_ms()));
    // Create a new file, so that root follows no link planted by the service user.
    let file = File::create_new(&draft)?;
    // Root may write it, and the service user must read it. The folder's permissions exclude
    // others.
    let written = file
        .set_permissions(fs::Permissions::from_mode(0o644))
        .and_then(|()| write_and_rename(file, text.as_bytes(), &draft, &path));
    if written.is_err() {
        let _left = fs::remove_file(&draft);
    }
    written
}
