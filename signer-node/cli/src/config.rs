//! Loads `node.toml` and `coordinator.toml` for subcommands that act on them.
//!
//! A configuration chooses the PKCS#11 module to load, the secrets to send and the files to write.
//! Root therefore refuses one that another user can write, replace or redirect.

use std::{
    io::{self, Read as _},
    path::Path,
};

use quorate_host::settings::{ConfigError, MAX_FILE_BYTES, Problem};
use quorate_io::text;
use quorate_keystore::UntrustedPath;

use crate::fail::Fail;

/// A service's `Config::examine_text`.
pub type Examine<T> = fn(&Path, &str) -> (Option<T>, Vec<Problem>);

/// Converts a configuration error to a failure.
pub fn config_error(error: impl std::fmt::Display) -> Fail {
    Fail::invalid(error).hint("`quorate check-config FILE` reports every problem at once")
}

/// The text of a configuration file, and any untrusted owner of its path.
#[expect(missing_debug_implementations, reason = "the text may contain a password")]
pub struct ConfigFile<'a> {
    path: &'a Path,
    text: String,
    /// The part of the path that another user controls, if root runs this process.
    untrusted: Option<UntrustedPath>,
}

impl<'a> ConfigFile<'a> {
    /// Reads the file, and refuses it if root runs this process and another user controls its path.
    pub fn trusted(path: &'a Path) -> Result<Self, Fail> {
        let file = Self::read(path)?;
        match &file.untrusted {
            Some(untrusted) => Err(refusal(untrusted)),
            None => Ok(file),
        }
    }

    /// Returns the user on whose behalf root acts on this file, or 0 if there is none. Root refuses
    /// a file whose path a group or all users can modify.
    pub(crate) fn owner(&self) -> Result<u32, Fail> {
        match &self.untrusted {
            Some(untrusted) => untrusted.owner().ok_or_else(|| refusal(untrusted)),
            None => Ok(0),
        }
    }

    /// Reads the file, regardless of its owner.
    #[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
    pub(crate) fn read(path: &'a Path) -> Result<Self, Fail> {
        let read = || {
            let mut bytes = Vec::new();
            let (file, untrusted) = UntrustedPath::open(path)?;
            let untrusted = if rustix::process::geteuid().is_root() { untrusted } else { None };

            let target = file.metadata()?;
            let mut file = file.take(MAX_FILE_BYTES.saturating_add(1));
            file.read_to_end(&mut bytes)?;
            if file.limit() == 0 {
                let message = format!("larger than {MAX_FILE_BYTES} bytes");
                return Err(io::Error::other(message));
            }

            // Files under /proc have no length, can belong to root and hold another user's text.
            if target.is_file() && u64::try_from(bytes.len()) != Ok(target.len()) {
                return Err(io::Error::other(
                    "not a file on disk, or it changed while it was read",
                ));
            }

            let text = text::decode(&bytes).ok_or_else(|| io::Error::other(text::NOT_TEXT))?;
            Ok(Self { path, text, untrusted })
        };
        read().map_err(|error| invalid(path, vec![Problem::of_file(error.to_string())]))
    }

    /// Parses a node's configuration and checks every file that it names.
    pub fn node(&self) -> Result<quorate_signer_node::Config, Fail> {
        self.strict(quorate_signer_node::Config::examine_text)
    }

    /// Parses a node's configuration, even if files that it names are missing.
    pub(crate) fn node_settings(&self) -> Result<quorate_signer_node::Config, Fail> {
        self.lenient(quorate_signer_node::Config::examine_text)
    }

    /// Parses the configuration and fails on any problem, including one with a file that it names.
    pub fn strict<T>(&self, examine: Examine<T>) -> Result<T, Fail> {
        let (config, problems) = examine(self.path, &self.text);
        match config {
            Some(config) if problems.is_empty() => Ok(config),
            _ => Err(invalid(self.path, problems)),
        }
    }

    /// Parses the configuration and ignores problems with the files that it names.
    pub fn lenient<T>(&self, examine: Examine<T>) -> Result<T, Fail> {
        let (config, problems) = examine(self.path, &self.text);
        config.ok_or_else(|| invalid(self.path, problems))
    }
}

fn refusal(untrusted: &UntrustedPath) -> Fail {
    Fail::invalid(format_args!("{untrusted}, who would choose what root loads, sends and writes"))
        .hint(untrusted.remedy())
}

fn invalid(path: &Path, problems: Vec<Problem>) -> Fail {
    config_error(ConfigError::new(path, problems))
}
