//! Locates and checks the files that a configuration refers to.

use std::{
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use serde::Deserialize;

use super::{Tables, value::text};

/// The table `[tls]`: a service's certificates for the cluster's mutual TLS, all PEM.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tls {
    /// The cluster's certificate authority.
    #[serde(deserialize_with = "text")]
    pub ca: PathBuf,
    /// The revocation list of that authority.
    #[serde(deserialize_with = "text")]
    pub crl: PathBuf,
    /// The service's certificate chain.
    #[serde(deserialize_with = "text")]
    pub cert: PathBuf,
    /// Its private key; mode 0600.
    #[serde(deserialize_with = "text")]
    pub key: PathBuf,
}

impl Tls {
    /// Reads the table, and resolves its paths.
    pub fn read(tables: &mut Tables<'_>) -> Option<Self> {
        let Self { ca, crl, cert, key } = tables.read("tls")?;
        let [ca, crl, cert, key] = [ca, crl, cert, key].map(|path| tables.path(path));
        Some(Self { ca, crl, cert, key })
    }
}

/// Locates a public file of the cluster: at the configured path or, if that does not exist, under
/// the same name next to the configuration.
///
/// A service's folder has copies of these files, so it works wherever it is moved. While the
/// folders of a cluster stay together, all services read the same file.
#[must_use]
pub fn public_file(settings: &Path, named: PathBuf) -> PathBuf {
    let beside = named.file_name().map(|name| settings.with_file_name(name));
    match beside {
        Some(beside) if matches!(named.try_exists(), Ok(false)) && beside.exists() => beside,
        _ => named,
    }
}

/// Checks that a path from [`public_file`] exists and is readable.
///
/// # Errors
/// A message with the file and the problem.
pub fn check_public_file(path: &Path) -> Result<(), String> {
    if matches!(path.try_exists(), Ok(false)) {
        return Err(format!(
            "{} does not exist; create it, or put a copy next to this configuration",
            path.display()
        ));
    }
    check_readable(path)
}

/// Checks that this process can read a file.
///
/// # Errors
/// A message with the file, the cause and, if it cannot be opened, its owner.
pub fn check_readable(path: &Path) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("{}: {error}", path.display());
    let metadata = std::fs::metadata(path).map_err(failed)?;
    if metadata.is_dir() {
        return Err(format!("{} is a folder", path.display()));
    }

    // Opening a pipe would block until it has a writer.
    if metadata.is_file()
        && let Err(error) = std::fs::File::open(path)
    {
        let owner = metadata.uid();
        return Err(format!("{}; the file belongs to user id {owner}", failed(error)));
    }
    Ok(())
}

/// Checks that a secret file is readable by this process and accessible only to its owner.
///
/// # Errors
/// A message with the file, its mode and the remedy.
pub fn check_secret_file(path: &Path) -> Result<(), String> {
    let metadata =
        std::fs::metadata(path).map_err(|error| format!("{}: {error}", path.display()))?;
    if !metadata.is_file() {
        return Err(format!("{} is not a regular file", path.display()));
    }

    let mode = metadata.permissions().mode() & 0o7777;
    if mode & 0o177 != 0 {
        return Err(format!(
            "{path} has mode {mode:04o}; a secret must be readable by its owner only: chmod 600 {path}",
            path = path.display()
        ));
    }
    check_readable(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_file_falls_back_to_the_configuration_folder() {
        let folder = tempfile::tempdir().expect("folder");
        let own = folder.path().join("node-1");
        std::fs::create_dir(&own).expect("folder");
        let settings = own.join("node.toml");
        let find = || public_file(&settings, own.join("../ca/ca.pem"));
        assert_eq!(find(), own.join("../ca/ca.pem"), "neither file exists");
        std::fs::write(own.join("ca.pem"), "copy").expect("file");
        assert_eq!(find(), own.join("ca.pem"));
        std::fs::create_dir(folder.path().join("ca")).expect("folder");
        std::fs::write(folder.path().join("ca/ca.pem"), "shared").expect("file");
        assert_eq!(find(), own.join("../ca/ca.pem"));
    }
}
