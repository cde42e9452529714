//! Profiles: saved values for the flags that select a cluster, a TLS identity and a signer.
//!
//! A profile holds the paths of keys, never a secret. [`apply`] adds its values to a command line,
//! and [`signer`] describes the signer that it supplied.

pub(crate) mod apply;
pub(crate) mod signer;

use std::{
    env,
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use quorate_policy::cluster::ClusterFile;
use serde::{Deserialize, Serialize};

use crate::{
    bounded, disk,
    fail::{Exit, Fail},
};

/// The profile that is used if none is selected.
pub(crate) const DEFAULT: &str = "default";
/// The selector that turns profiles off.
const NONE: &str = "none";
const MAX_NAME: usize = 64;

/// The contents of a profile file.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    pub(crate) cluster: PathBuf,
    /// The only cluster for which the keys are used, even if the cluster file is replaced.
    pub(crate) cluster_id: String,
    pub(crate) identity: Option<PathBuf>,
    pub(crate) trust: Option<PathBuf>,
    pub(crate) person: Option<Person>,
    pub(crate) initiator: Option<Initiator>,
}

/// The signer of statements: an approver or a guardian.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Person {
    pub(crate) id: String,
    pub(crate) credential: String,
    pub(crate) key: PathBuf,
}

/// The signer of payment requests.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Initiator {
    pub(crate) id: String,
    pub(crate) key: PathBuf,
}

impl Profile {
    /// Reads a profile. Its relative paths start at the profile's directory.
    pub(crate) fn read(path: &Path) -> Result<Self, Fail> {
        let hint = "create the profile with `quorate login`, or select another with --profile";
        let text = zeroize::Zeroizing::new(
            bounded::read_text(path, bounded::KEY_FILE).map_err(|fail| fail.hint(hint))?,
        );
        // The whole error would quote the file, which may be a key that was passed by mistake.
        let mut profile: Self = toml::from_str(&text).map_err(|error| {
            Fail::invalid(format_args!("{} is not a profile: {}", path.display(), error.message()))
                .hint(hint)
        })?;

        let paths = [
            Some(&mut profile.cluster),
            profile.identity.as_mut(),
            profile.trust.as_mut(),
            profile.person.as_mut().map(|person| &mut person.key),
            profile.initiator.as_mut().map(|initiator| &mut initiator.key),
        ];
        let dir = path.parent().unwrap_or_else(|| Path::new(""));
        for named in paths.into_iter().flatten() {
            *named = dir.join(&*named);
        }
        Ok(profile)
    }

    /// Creates or replaces a profile file atomically, with the paths as they are.
    pub(crate) fn write(&self, path: &Path) -> Result<(), Fail> {
        let fields = toml::to_string(self)
            .map_err(|error| Fail::invalid(format_args!("cannot write the profile: {error}")))?;
        if let Some(dir) = path.parent() {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
            created.map_err(|error| Fail::write(dir, &error))?;
        }
        let text =
            format!("# A Quorate profile. It names key files and holds no secret.\n{fields}");
        disk::replace_with_mode(path, text.as_bytes(), 0o600)
    }

    /// Reads the cluster file, and checks that it is still the cluster of the profile.
    fn cluster_bytes(&self) -> Result<Vec<u8>, Fail> {
        let path = self.cluster.display();
        let expected = &self.cluster_id;
        let hint = "run `quorate login` again";
        let bytes =
            bounded::read(&self.cluster, bounded::CONFIG_FILE).map_err(|fail| fail.hint(hint))?;
        let cluster =
            ClusterFile::parse(&bytes).map_err(|e| Fail::invalid(format_args!("{path}: {e}")))?;
        if cluster.cluster_id.as_str() != expected {
            let found = cluster.cluster_id;
            let message =
                format!("{path} is now cluster {found}, but the profile is for {expected}");
            return Err(Fail::invalid(message).hint(hint));
        }
        Ok(bytes)
    }
}

/// Returns whether the value of `--profile` is a file rather than a name.
pub(crate) fn is_file(selector: &str) -> bool {
    selector.contains('/') || selector.ends_with(".toml") || selector.ends_with(".profile")
}

/// Returns the file that a value of `--profile` selects.
pub(crate) fn path_of(selector: &str) -> Result<PathBuf, Fail> {
    if is_file(selector) {
        return Ok(selector.into());
    }
    let usage = |message: String| Fail::new(Exit::Usage, message);
    if selector == NONE {
        return Err(usage("profiles are turned off by --profile or QUORATE_PROFILE".to_owned())
            .hint("select a profile, such as --profile default"));
    }

    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    if !(1..=MAX_NAME).contains(&selector.len()) || !selector.chars().all(is_allowed) {
        return Err(usage(format!("{selector:?} is not a profile name")).hint(format_args!(
            "a name has up to {MAX_NAME} letters, digits, - and _; a file needs a /, as in ./NAME"
        )));
    }

    // The XDG Base Directory Specification says to ignore a relative path.
    let dir = |name| env::var_os(name).map(PathBuf::from).filter(|dir| dir.is_absolute());
    let config = dir("XDG_CONFIG_HOME").or_else(|| Some(dir("HOME")?.join(".config")));
    let config = config.ok_or_else(|| {
        usage("cannot find the configuration directory".to_owned())
            .hint("set HOME or XDG_CONFIG_HOME, or pass --profile FILE")
    })?;
    Ok(config.join("quorate/profiles").join(format!("{selector}.toml")))
}
