//! A disk that a test can fill.

use std::{fs, io::Write as _, path::Path, process::Command};

use crate::skip;

/// A small file system on a folder; unmounted when dropped.
#[derive(Debug)]
pub struct SmallDisk<Folder: AsRef<Path>>(Folder);

impl<Folder: AsRef<Path>> SmallDisk<Folder> {
    /// Mounts one, or reports a skip.
    pub fn mount(folder: Folder) -> Option<Self> {
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=16m,mode=700", "tmpfs"]);
        let mounted = mount.arg(folder.as_ref()).output();
        if !mounted.is_ok_and(|output| output.status.success()) {
            skip::report("root", "run the tests with the right to mount a tmpfs");
            return None;
        }
        Some(Self(folder))
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        self.0.as_ref()
    }

    /// Takes all free space.
    pub fn fill(&self) {
        let mut ballast = fs::File::create(self.path().join("ballast")).expect("a file");
        while ballast.write_all(&[0; 4_096]).is_ok() {}
    }

    /// Frees the space that [`Self::fill`] took.
    pub fn clear(&self) {
        fs::remove_file(self.path().join("ballast")).expect("it was there");
    }
}

impl<Folder: AsRef<Path>> Drop for SmallDisk<Folder> {
    fn drop(&mut self) {
        let _unmounted = Command::new("umount").arg("-l").arg(self.path()).status();
    }
}
