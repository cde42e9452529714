//! Finds out whether another user can choose the file that a path leads to.

use std::{
    ffi::OsString,
    fmt, fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use rustix::io::Errno;

/// The most symbolic links that are followed in one path, as on Linux.
const MAX_LINKS: usize = 40;

/// A file, folder or link on a path that another user controls.
#[derive(Debug)]
pub struct UntrustedPath {
    path: PathBuf,
    owner: Option<u32>,
}

impl UntrustedPath {
    /// Opens a file for reading. Also returns the first part of its path that another user
    /// controls, with links followed, or the file itself if that user owns it.
    ///
    /// For root, that is anything from `/` down that another user owns, or that a group or
    /// everybody can write, except folders with the sticky bit. Other users share folders with
    /// their groups and administrators, so for them it is only a file or link of a third user.
    ///
    /// # Errors
    /// The file cannot be opened, or a part of its path cannot be examined.
    pub fn open(path: &Path) -> io::Result<(fs::File, Option<Self>)> {
        Self::open_as(path, false)
    }

    /// Like [`Self::open`]. For a program, every caller also distrusts a third user's folder, and
    /// whatever everybody can write.
    pub(crate) fn open_as(path: &Path, is_program: bool) -> io::Result<(fs::File, Option<Self>)> {
        // The walk comes first: if it finds nothing for root, nobody else can redirect the path.
        let on_path = Self::find(path, is_program)?;
        let file = fs::File::open(path)?;
        let owner = file.metadata()?.uid();
        let of_file =
            is_other_user(owner).then(|| Self { path: path.to_path_buf(), owner: Some(owner) });

        // A part of the path takes precedence if its owner differs from the file's. That user could
        // otherwise make root act for the owner of any file.
        let untrusted = match on_path {
            Some(part) if part.owner.is_some_and(|other| other != owner) => Some(part),
            on_path => of_file.or(on_path),
        };
        Ok((file, untrusted))
    }

    /// Resolves the path one component at a time, and returns the first that another user controls.
    fn find(path: &Path, is_program: bool) -> io::Result<Option<Self>> {
        let is_root = rustix::process::geteuid().is_root();
        // 0o020 lets the group write, and 0o002 lets everybody write.
        let forbidden_bits = match (is_root, is_program) {
            (true, _) => 0o022,
            (false, true) => 0o002,
            (false, false) => 0,
        };

        let mut remaining = Vec::new();
        push_components(&mut remaining, path);
        if is_root && path.is_relative() {
            push_components(&mut remaining, &std::env::current_dir()?);
        }

        // The resolved prefix has no links, so `..` after it is its real parent.
        let mut resolved = PathBuf::new();
        let mut link_budget = 0..MAX_LINKS;
        while let Some(name) = remaining.pop() {
            let path = resolved.join(name);
            let found = path.symlink_metadata()?;
            if is_other_user(found.uid()) && (is_root || is_program || !found.is_dir()) {
                let owner = Some(found.uid());
                return Ok(Some(Self { path, owner }));
            }
            if is_writable_by_others(&found, forbidden_bits) {
                return Ok(Some(Self { path, owner: None }));
            }

            if !found.is_symlink() {
                resolved = path;
            } else if remaining.is_empty() && is_descriptor(&path) {
                break;
            } else {
                link_budget.next().ok_or(Errno::LOOP)?;
                push_components(&mut remaining, &path.read_link()?);
            }
        }
        Ok(None)
    }

    /// The other user who owns it, or `None` if it is untrusted because others can write it.
    #[must_use]
    pub const fn owner(&self) -> Option<u32> {
        self.owner
    }

    /// The advice that belongs in an error message.
    #[must_use]
    pub fn remedy(&self) -> String {
        let path = self.path.display();
        match self.owner {
            Some(owner) => format!(
                "run the command as that user: sudo -u '#{owner}' quorate …; or review {path} and make root its owner"
            ),
            None => format!("review it, then run: chmod go-w {path}"),
        }
    }
}

impl fmt::Display for UntrustedPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        match self.owner {
            Some(owner) => write!(f, "{path} belongs to user {owner}"),
            None => write!(f, "{path} is writable by other users"),
        }
    }
}

fn is_other_user(user: u32) -> bool {
    user != 0 && user != rustix::process::geteuid().as_raw()
}

/// Pushes the components of a path so that the first one is popped first.
fn push_components(stack: &mut Vec<OsString>, path: &Path) {
    stack.extend(path.iter().rev().map(OsString::from));
}

/// Returns whether one of the write permissions `bits` lets others change the entry. The mode of a
/// link means nothing, and in a sticky folder only an entry's owner can replace it.
fn is_writable_by_others(found: &fs::Metadata, bits: u32) -> bool {
    let is_sticky_folder = found.is_dir() && found.mode() & 0o1000 != 0;
    found.mode() & bits != 0 && !found.is_symlink() && !is_sticky_folder
}

/// Returns whether a link is one of this process's open files, such as a pipe, which has no path.
fn is_descriptor(link: &Path) -> bool {
    link.parent() == Some(Path::new(&format!("/proc/{}/fd", std::process::id())))
}
