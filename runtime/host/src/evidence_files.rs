//! Stores evidence of protocol faults in a folder, one file per fault, for later verification.
//!
//! Evidence is public and self-authenticating, so the folder only needs protection against filling
//! up. It holds at most [`PER_NODE`] files per blamed node.

use std::{
    fs, io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use sha2::{Digest as _, Sha256};

use quorate_file_guard::disk::{replace_private, sync_folder_of};

/// The maximum number of files per blamed node.
pub const PER_NODE: usize = 16;

/// The outcome of storing evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    /// It was stored durably.
    New,
    /// It was already stored.
    Known,
    /// It was not stored, because the node has reached [`PER_NODE`].
    Enough,
}

/// A folder of evidence.
#[derive(Clone, Debug)]
pub struct EvidenceFiles {
    folder: PathBuf,
}

impl EvidenceFiles {
    /// Uses the folder `evidence` next to a store. The folder is created with the first file.
    #[must_use]
    pub fn beside(store: &Path) -> Self {
        let folder = store.parent().unwrap_or_else(|| Path::new("")).join("evidence");
        Self { folder }
    }

    /// The folder's path.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns whether exactly this evidence is stored.
    #[must_use]
    pub fn has(&self, bytes: &[u8]) -> bool {
        let end = format!("-{}.evidence", digest(bytes));
        self.names().iter().any(|name| name.ends_with(&end))
    }

    /// Returns the number of files against a node.
    #[must_use]
    pub fn against(&self, node: u16) -> usize {
        let start = format!("node-{node}-");
        let names = self.names();
        names.iter().filter(|name| name.starts_with(&start)).count()
    }

    /// Stores evidence against a node. The caller must have verified it.
    ///
    /// # Errors
    /// The file system's error; nothing is stored then.
    pub fn keep(&self, node: u16, bytes: &[u8]) -> io::Result<Kept> {
        if self.has(bytes) {
            return Ok(Kept::Known);
        }
        if self.against(node) >= PER_NODE {
            return Ok(Kept::Enough);
        }

        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        sync_folder_of(&self.folder)?;

        let name = format!("node-{node}-{}.evidence", digest(bytes));
        replace_private(&self.folder.join(name), bytes)?;
        Ok(Kept::New)
    }

    fn names(&self) -> Vec<String> {
        let Ok(entries) = fs::read_dir(&self.folder) else {
            return Vec::new();
        };
        let name = |entry: io::Result<fs::DirEntry>| entry.ok()?.file_name().into_string().ok();
        let names = entries.filter_map(name);
        names.filter(|name| name.ends_with(".evidence")).collect()
    }
}

fn digest(bytes: &[u8]) -> String {
    let hash = Sha256::digest(bytes);
    let hex = |byte: &u8| format!("{byte:02x}");
    hash.iter().take(16).map(hex).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_one_file_per_fault_up_to_the_limit() {
        let home = tempfile::tempdir().unwrap();
        let files = EvidenceFiles::beside(&home.path().join("node.db"));
        assert!(!files.has(b"one"));
        assert_eq!(files.keep(3, b"one").unwrap(), Kept::New);
        assert_eq!(files.keep(3, b"one").unwrap(), Kept::Known);
        assert!(files.has(b"one") && !files.has(b"on"));
        let read = |name: &String| fs::read(files.folder().join(name)).unwrap();
        assert_eq!(files.names().iter().map(read).collect::<Vec<_>>(), [b"one"]);
        for number in 0..PER_NODE + 3 {
            let kept = files.keep(3, &[9, u8::try_from(number).unwrap()]).unwrap();
            let expected = if number + 1 < PER_NODE { Kept::New } else { Kept::Enough };
            assert_eq!(kept, expected, "file {number}");
        }
        // Other nodes are unaffected, and node 30 is not confused with node 3.
        assert_eq!(files.keep(30, b"two").unwrap(), Kept::New);
        assert_eq!(files.names().len(), PER_NODE + 1);
    }

    #[test]
    fn a_folder_that_cannot_be_written_is_an_error() {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join("evidence"), b"a file").unwrap();
        let files = EvidenceFiles::beside(&home.path().join("node.db"));
        assert!(files.keep(1, b"one").is_err());
    }
}
