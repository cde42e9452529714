//! Checks from owners and modes whether a user can access files. The check usually runs as root,
//! who can read files that the service cannot.

use std::{
    fmt, fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    process::Command,
};

use crate::fail::{Exit, Fail};

/// Permission to read a file.
pub(crate) const READ: u32 = 0o4;
/// Permission to traverse a directory.
const SEARCH: u32 = 0o1;
/// Permission to read and write a file.
const READ_WRITE: u32 = 0o6;
/// Permission to create files in a directory.
pub(crate) const CREATE: u32 = 0o3;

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
    /// Looks up a user with `id`, which consults every user database that the system has.
    pub fn named(name: &str) -> Result<Self, Fail> {
        let unknown = || {
            Fail::new(Exit::Usage, format_args!("no such user: {name}"))
                .hint("--user takes the `User` of the service's unit")
        };
        let id = numbers(&["-u", "--", name]).and_then(|ids| ids.first().copied());
        Ok(Self {
            name: name.to_owned(),
            id: id.ok_or_else(unknown)?,
            groups: numbers(&["-G", "--", name]).ok_or_else(unknown)?,
        })
    }

    /// The user running this process.
    pub(crate) fn current() -> Self {
        let id = rustix::process::geteuid().as_raw();
        Self {
            name: run_id(&["-un"]).unwrap_or_else(|| id.to_string()),
            id,
            groups: numbers(&["-G"]).unwrap_or_default(),
        }
    }

    /// The user id and the primary group id.
    #[must_use]
    pub fn ids(&self) -> (u32, Option<u32>) {
        (self.id, self.groups.first().copied())
    }

    pub(crate) const fn is_root(&self) -> bool {
        self.id == 0
    }

    /// Lists the permission problems of a service that reads `files` and writes `store`.
    #[must_use]
    pub fn service_problems(&self, files: &[&PathBuf], store: &Path) -> Vec<String> {
        let folder = match store.parent() {
            Some(folder) if !folder.as_os_str().is_empty() => folder,
            _ => Path::new("."),
        };
        let files = files.iter().map(|file| self.check_access(file, READ));
        files
            .chain([self.check_access(store, READ_WRITE), self.check_access(folder, CREATE)])
            .filter_map(Result::err)
            .collect()
    }

    /// Lists the permission problems with reading `files`.
    #[must_use]
    pub fn read_problems(&self, files: Vec<&Path>) -> Vec<String> {
        let rights = files.into_iter().map(|file| self.check_access(file, READ));
        rights.filter_map(Result::err).collect()
    }

    /// Checks that the user can reach `path` and has `rights` to it. A missing file is reported
    /// elsewhere.
    ///
    /// # Errors
    /// A message that names the inaccessible file or directory and the fix.
    pub(crate) fn check_access(&self, path: &Path, rights: u32) -> Result<(), String> {
        let Ok(path) = path.canonicalize() else {
            return Ok(());
        };
        if self.is_root() {
            return Ok(());
        }
        for folder in path.ancestors().skip(1) {
            self.check_mode(folder, SEARCH)?;
        }
        self.check_mode(&path, rights)
    }

    fn check_mode(&self, path: &Path, rights: u32) -> Result<(), String> {
        let metadata =
            fs::metadata(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let mode = metadata.permissions().mode();
        let owner = metadata.uid();

        // Only the first matching class applies: owner, group, others.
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
            SEARCH => "search",
            _ => "write to",
        };
        Err(format!(
            "user {self} cannot {verb} {path}: it belongs to user id {owner} and has mode {:04o}; chown {self} {path}",
            mode & 0o7777,
            path = path.display(),
        ))
    }
}

/// Runs `id` and returns its output if it succeeds.
fn run_id(arguments: &[&str]) -> Option<String> {
    let output = Command::new("id").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn numbers(arguments: &[&str]) -> Option<Vec<u32>> {
    let answer = run_id(arguments)?;
    answer.split(' ').map(|id| id.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn access_follows_unix_owners_and_modes() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let file = folder.path().join("store.key");
        fs::write(&file, "x").expect("written");
        let metadata = fs::metadata(&file).expect("a file");
        let user =
            |id, groups: &[u32]| User { name: "quorate".to_owned(), id, groups: groups.to_vec() };
        // Avoid uid 0, which is never refused.
        let owner = metadata.uid();
        let other = owner + 4711;
        let group = metadata.gid();
        let open = |mode| {
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).expect("chmod");
        };
        open(0o600);
        assert_eq!(user(owner, &[]).check_mode(&file, READ), Ok(()));
        let closed = user(other, &[group]).check_mode(&file, READ).expect_err("closed");
        assert!(
            closed.contains("user quorate cannot read") && closed.contains("mode 0600"),
            "{closed}"
        );
        open(0o640);
        assert_eq!(user(other, &[group]).check_mode(&file, READ), Ok(()));
        assert!(user(other, &[group]).check_mode(&file, READ_WRITE).is_err());
        assert!(user(other, &[]).check_mode(&file, READ).is_err());
        open(0o604);
        assert!(
            user(other, &[group]).check_mode(&file, READ).is_err(),
            "the group's permissions apply, although those of others are wider"
        );
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o700)).expect("chmod");
        let closed = user(other, &[]).check_access(&file, READ).expect_err("not found");
        assert!(closed.contains("cannot search"), "{closed}");
        assert_eq!(User::current().check_access(&file, READ), Ok(()));
        assert!(User::named("no such user").is_err());
        assert!(User::named("root").expect("every machine has it").is_root());
    }
}
