//! Whether a user may use files, told by owners and modes: root, who mostly checks, may read what the service cannot.

use std::{
    fmt, fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    process::Command,
};

use crate::fail::{Exit, Fail};

/// To read a file.
pub(crate) const READ: u32 = 0o4;
/// To find what is in a folder.
const SEARCH: u32 = 0o1;
/// To change a file.
const CHANGE: u32 = 0o6;
/// To make files in a folder.
const MAKE: u32 = 0o3;

/// A user of this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    name: String,
    id: u32,
    groups: Vec<u32>,
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl User {
    /// Looks a user up. `id` knows every directory of users that the machine has.
    pub fn named(name: &str) -> Result<Self, Fail> {
        let unknown = || {
            Fail::new(Exit::Usage, format_args!("this machine has no user {name}"))
                .hint("--user takes the `User` of the service's unit")
        };
        let id = numbers(&["-u", "--", name]).and_then(|ids| ids.first().copied());
        Ok(Self {
            name: name.to_owned(),
            id: id.ok_or_else(unknown)?,
            groups: numbers(&["-G", "--", name]).ok_or_else(unknown)?,
        })
    }

    /// Whoever runs this.
    pub(crate) fn present() -> Self {
        let id = rustix::process::geteuid().as_raw();
        Self {
            name: ask(&["-un"]).unwrap_or_else(|| id.to_string()),
            id,
            groups: numbers(&["-G"]).unwrap_or_default(),
        }
    }

    /// The numbers of the user and of the first group.
    #[must_use]
    pub fn ids(&self) -> (u32, Option<u32>) {
        (self.id, self.groups.first().copied())
    }

    pub(crate) const fn is_root(&self) -> bool {
        self.id == 0
    }

    /// What stands in the way of a service that reads these files and keeps this store.
    #[must_use]
    pub fn uses(&self, files: &[&PathBuf], store: &Path) -> Vec<String> {
        let folder = match store.parent() {
            Some(folder) if !folder.as_os_str().is_empty() => folder,
            _ => Path::new("."),
        };
        let files = files.iter().map(|file| self.may(file, READ));
        files
            .chain([self.may(store, CHANGE), self.may(folder, MAKE)])
            .filter_map(Result::err)
            .collect()
    }

    /// What stands in the way of reading these files.
    #[must_use]
    pub fn reads(&self, files: Vec<&Path>) -> Vec<String> {
        let rights = files.into_iter().map(|file| self.may(file, READ));
        rights.filter_map(Result::err).collect()
    }

    /// Whether the user has these rights to a file and finds it. A file that is not there is somebody else's matter.
    ///
    /// # Errors
    /// A sentence that says which file or folder is closed, and what opens it.
    pub(crate) fn may(&self, path: &Path, rights: u32) -> Result<(), String> {
        let Ok(path) = path.canonicalize() else {
            return Ok(());
        };
        if self.is_root() {
            return Ok(());
        }
        for folder in path.ancestors().skip(1) {
            self.is_granted(folder, SEARCH)?;
        }
        self.is_granted(&path, rights)
    }

    fn is_granted(&self, path: &Path, rights: u32) -> Result<(), String> {
        let metadata =
            fs::metadata(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let (mode, owner) = (metadata.permissions().mode(), metadata.uid());
        // Only the first class that the user belongs to counts.
        let granted = if owner == self.id {
            mode.wrapping_shr(6)
        } else if self.groups.contains(&metadata.gid()) {
            mode.wrapping_shr(3)
        } else {
            mode
        };
        if granted & rights == rights {
            return Ok(());
        }
        let verb = match rights {
            READ => "read",
            SEARCH => "look into",
            _ => "write to",
        };
        Err(format!(
            "user {self} cannot {verb} {path}: it belongs to user id {owner} and has mode {:04o}; chown {self} {path}",
            mode & 0o7777,
            path = path.display(),
        ))
    }
}

/// What `id` answers, if it does.
fn ask(arguments: &[&str]) -> Option<String> {
    let output = Command::new("id").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn numbers(arguments: &[&str]) -> Option<Vec<u32>> {
    let answer = ask(arguments)?;
    answer.split(' ').map(|id| id.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_and_modes_decide_as_the_system_would() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let file = folder.path().join("store.key");
        fs::write(&file, "x").expect("written");
        let metadata = fs::metadata(&file).expect("a file");
        let user =
            |id, groups: &[u32]| User { name: "quorate".to_owned(), id, groups: groups.to_vec() };
        // Nobody's number can be root's, who is never refused.
        let owner = metadata.uid();
        let (other, group) = (owner + 4711, metadata.gid());
        let open = |mode| {
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).expect("chmod");
        };
        open(0o600);
        assert_eq!(user(owner, &[]).is_granted(&file, READ), Ok(()));
        let closed = user(other, &[group]).is_granted(&file, READ).expect_err("closed");
        assert!(
            closed.contains("user quorate cannot read") && closed.contains("mode 0600"),
            "{closed}"
        );
        open(0o640);
        assert_eq!(user(other, &[group]).is_granted(&file, READ), Ok(()));
        assert!(user(other, &[group]).is_granted(&file, CHANGE).is_err());
        assert!(user(other, &[]).is_granted(&file, READ).is_err());
        open(0o604);
        assert!(
            user(other, &[group]).is_granted(&file, READ).is_err(),
            "the group's rights count, though everybody's are wider"
        );
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o700)).expect("chmod");
        let closed = user(other, &[]).may(&file, READ).expect_err("not found");
        assert!(closed.contains("cannot look into"), "{closed}");
        assert_eq!(User::present().may(&file, READ), Ok(()));
        assert!(User::named("no such user").is_err());
        assert!(User::named("root").expect("every machine has it").is_root());
    }
}
