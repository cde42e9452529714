//! Lets a repeated `quorate setup host` recover from an interrupted run, without deleting a key.
//!
//! A list of the parties exists from before their first key until their `.requests` file is written.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use quorate_node_cli::clock::now_ms;

use super::HostDir;
use crate::{Error, Result, enrollment::read_text};

/// The folder with that list, and with the files that an interrupted run has left.
#[derive(Debug)]
pub struct Unfinished {
    /// The folder, in the working directory.
    pub folder: PathBuf,
}

impl Unfinished {
    /// Sets aside what an earlier run left of these parties, checks that their files are unused,
    /// and writes the list. `requests` is the host's file.
    pub fn begin(host: &str, parties: &[&str], requests: &Path) -> Result<Self> {
        let unfinished = Self { folder: PathBuf::from(format!("{host}.unfinished")) };
        if let Ok(begun) = read_text(&unfinished.list())
            && !requests.exists()
        {
            let stamp = now_ms()?;
            for name in parties.iter().filter(|name| begun.lines().any(|line| line == **name)) {
                unfinished.set_aside(name, stamp)?;
            }
        }

        for path in parties.iter().flat_map(|name| [request_file(name), PathBuf::from(name)]) {
            if path.symlink_metadata().is_ok() {
                return Err(Error::already_exists(&path));
            }
        }

        let folder = &unfinished.folder;
        fs::create_dir_all(folder).map_err(|error| Error::write(folder, &error))?;
        HostDir::replace(&unfinished.list(), &parties.join("\n"))?;
        Ok(unfinished)
    }

    /// Removes the list and the folder. Fails if files were set aside.
    pub fn finish(&self) -> io::Result<()> {
        fs::remove_file(self.list())?;
        fs::remove_dir(&self.folder)
    }

    fn list(&self) -> PathBuf {
        self.folder.join("parties")
    }

    /// Moves a party's files into the folder, unless it has a certificate.
    fn set_aside(&self, name: &str, stamp: u64) -> Result<()> {
        let dir = PathBuf::from(name);
        if HostDir::open(&dir).is_ok_and(|party| party.certificate().exists()) {
            return Ok(());
        }

        for left in [dir, request_file(name)] {
            if left.symlink_metadata().is_ok() {
                let aside = self.folder.join(format!("{stamp}-{}", left.display()));
                fs::rename(&left, &aside).map_err(|error| Error::write(&aside, &error))?;
            }
        }
        Ok(())
    }
}

fn request_file(name: &str) -> PathBuf {
    PathBuf::from(format!("{name}.request"))
}
