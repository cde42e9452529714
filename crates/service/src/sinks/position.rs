//! Where a sink stands, on disk, and how an operator moves it.
//!
//! Only the service writes `NAME.position`. An operator leaves `NAME.resume`, which the service takes away.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// More than either file ever has, in bytes.
const MAX_FILE: u64 = 16 << 10;

/// What a sink last noted of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Position {
    /// The cursor behind the last entry that it has passed; none at the beginning of the log.
    pub cursor: Option<String>,
    /// Why the last attempt failed, if it did.
    pub failure: Option<String>,
    /// It has given up.
    pub paused: bool,
}

/// An operator's word that a sink is to try again at once.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Resume {
    /// The index of the entry to go on with; without it the sink stays where it is.
    pub(super) from: Option<u64>,
}

/// The files of one sink.
#[derive(Clone, Debug)]
pub struct Files {
    position: PathBuf,
    resume: PathBuf,
}

/// Where the sinks of the service with this store keep their positions.
#[must_use]
pub fn folder(store: &Path) -> PathBuf {
    store.with_added_extension("sinks")
}

impl Files {
    /// Those of the sink that has this name in the configuration.
    #[must_use]
    pub fn new(folder: &Path, name: &str) -> Self {
        Self {
            position: folder.join(format!("{name}.position")),
            resume: folder.join(format!("{name}.resume")),
        }
    }

    /// Where the sink stands; none before its first start.
    ///
    /// # Errors
    /// The file cannot be read, or is damaged.
    pub fn position(&self) -> io::Result<Option<Position>> {
        read(&self.position)
    }

    /// Has the sink go on, with the entry `from` if one is given: within a second while the service runs, or at its next start.
    ///
    /// # Errors
    /// The file cannot be written; [`io::ErrorKind::NotFound`] if no sink of this service has ever run.
    pub fn resume(&self, from: Option<u64>) -> io::Result<()> {
        replace(&self.resume, &Resume { from })
    }

    pub(super) fn save(&self, position: &Position) -> io::Result<()> {
        self.position.parent().map_or(Ok(()), fs::create_dir_all)?;
        replace(&self.position, position)
    }

    /// Gives an operator's word once.
    pub(super) fn take_resume(&self) -> io::Result<Option<Resume>> {
        let word = read(&self.resume);
        if !matches!(word, Ok(None)) {
            fs::remove_file(&self.resume)?;
        }
        word
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::File::open(path) {
        Ok(file) => Ok(Some(serde_json::from_reader(io::BufReader::new(file.take(MAX_FILE)))?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// The folder is not synced: a crash may bring the position before back, which repeats entries and loses none.
fn replace(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let draft = path.with_added_extension("part");
    // The administrator writes here too, so a link that the service's user has left is never followed.
    let _absent = fs::remove_file(&draft);
    let mut file = fs::File::create_new(&draft)?;
    // And whatever the administrator's umask, the service has to read it.
    file.set_permissions(fs::Permissions::from_mode(0o644))?;
    file.write_all(&serde_json::to_vec(value)?)?;
    file.sync_data()?;
    fs::rename(&draft, path)
}
