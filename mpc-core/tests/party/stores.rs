//! The file store, and the conformance test against stores with one defect each.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use quorate_core::io::FileStore;
use quorate_core::party::{ConformanceError, NodeKeys, RecordStore, check_store};
use quorate_core::session::{Write, WriteKind};
use quorate_core::{Store as _, Zeroizing};

use super::cluster::now;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Defect {
    CreateComparesContent,
    CreateOverwrites,
    PutKeepsTail,
    EraseKeepsValue,
    ListMatchesWildcards,
    TruncatesValues,
    LosesRecordsOnOpen,
    NoLock,
    /// As if another handle wrote just after the first read.
    FirstReadMisses,
}

struct Broken(FileStore, Defect);

impl Broken {
    fn open(parent: &Path, defect: Defect) -> io::Result<Self> {
        let mut store = match FileStore::open(parent.join("store")) {
            Err(_) if defect == Defect::NoLock => FileStore::open(parent.join("second")),
            opened => opened,
        }?;
        if defect == Defect::LosesRecordsOnOpen {
            for key in now(store.list(""))? {
                now(store.erase(&key))?;
            }
        }
        Ok(Self(store, defect))
    }
}

impl RecordStore for Broken {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        if self.1 == Defect::FirstReadMisses {
            self.1 = Defect::NoLock;
            return Ok(None);
        }
        self.0.get(key).await
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        match self.1 {
            Defect::ListMatchesWildcards => self.0.list(prefix.trim_end_matches('_')).await,
            _ => self.0.list(prefix).await,
        }
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        let old = self.0.get(key).await?;
        match self.1 {
            Defect::CreateComparesContent if old.as_ref().is_some_and(|old| **old != value) => {
                Ok(true)
            }
            Defect::CreateOverwrites => self.0.put(key, value).await.map(|()| old.is_none()),
            _ => self.0.create(key, value).await,
        }
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        let (old, mut value) = (self.0.get(key).await?.unwrap_or_default(), value.to_vec());
        match self.1 {
            Defect::PutKeepsTail => value.extend(old.iter().skip(value.len())),
            Defect::TruncatesValues => value.truncate(u16::MAX.into()),
            _ => {}
        }
        self.0.put(key, &value).await
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        match self.1 {
            Defect::EraseKeepsValue => Ok(()),
            _ => self.0.erase(key).await,
        }
    }
}

#[test]
fn a_second_handle_does_not_replace_the_identity() {
    let parent = tempfile::tempdir().unwrap();
    let identity = || {
        let mut store = Broken::open(parent.path(), Defect::FirstReadMisses).unwrap();
        now(NodeKeys::load_or_generate(&mut store)).unwrap().identity.public()
    };
    assert_eq!(identity(), identity());
}

#[test]
fn the_file_store_conforms() {
    let disk = tempfile::tempdir().unwrap();
    now(check_store(async || FileStore::open(disk.path().join("store")))).unwrap();
}

#[test]
fn the_conformance_test_names_each_defect() {
    for (defect, expected) in [
        (Defect::CreateComparesContent, "create must refuse"),
        (Defect::CreateOverwrites, "a refused create"),
        (Defect::PutKeepsTail, "put must replace"),
        (Defect::EraseKeepsValue, "erase must remove"),
        (Defect::ListMatchesWildcards, "list must match"),
        (Defect::TruncatesValues, "a large value"),
        (Defect::LosesRecordsOnOpen, "records must survive"),
        (Defect::NoLock, "a second handle"),
    ] {
        let disk = tempfile::tempdir().unwrap();
        let result = now(check_store(async || Broken::open(disk.path(), defect)));
        let Err(ConformanceError::Violation(rule)) = result else {
            panic!("{defect:?}: {result:?}")
        };
        assert!(rule.starts_with(expected), "{defect:?}: {rule}");
    }
}

#[test]
fn an_entry_cannot_be_spent_on_a_second_request() {
    let disk = tempfile::tempdir().unwrap();
    let commit = |kind, name: u8, request: u8| {
        let write = Write::new(kind, Zeroizing::new([[name; 32], [request; 32]].concat()));
        let mut store = FileStore::open(disk.path().join("store")).unwrap();
        now(store.commit(&write)).map_err(|error| error.kind())
    };
    for kind in [WriteKind::Entry, WriteKind::Replay] {
        assert_eq!(commit(kind, 1, 1), Ok(()));
        assert_eq!(commit(kind, 1, 2), Err(ErrorKind::AlreadyExists));
        assert_eq!(commit(kind, 2, 1), Ok(()));
    }
}

#[test]
fn the_file_store_is_private_and_stays_in_its_directory() {
    let disk = tempfile::tempdir().unwrap();
    let path = disk.path().join("store");
    let mut store = FileStore::open(&path).unwrap();
    now(store.put("share", b"secret")).unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&path), mode(&path.join("share"))), (0o700, 0o600));
    for key in ["", "..", "../x", "a/b", ".lock", &"x".repeat(201)] {
        let error = now(store.put(key, b"")).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
    }
    let reopen = || FileStore::open(&path).map(drop).map_err(|error| error.kind());
    assert_eq!(reopen(), Err(ErrorKind::ResourceBusy));
    drop(store);

    fs::write(path.join(".tmp"), b"half a secret").unwrap();
    assert_eq!(reopen(), Ok(()));
    assert!(!path.join(".tmp").exists());
}

#[test]
fn only_the_mode_of_this_users_own_store_is_reset() {
    let disk = tempfile::tempdir().unwrap();
    let path = disk.path().join("store");
    let open_after_a_mount = || {
        fs::set_permissions(&path, fs::Permissions::from_mode(0o2770)).unwrap();
        let result = FileStore::open(&path).map(drop).map_err(|error| error.kind());
        (result, fs::metadata(&path).unwrap().permissions().mode() & 0o7777)
    };
    let reset = (Ok(()), 0o700);
    let refused = (Err(ErrorKind::PermissionDenied), 0o2770);

    fs::create_dir(&path).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o1777)).unwrap();
    FileStore::open(&path).expect_err("a directory for everybody");
    fs::write(path.join("notes"), "").unwrap();
    assert_eq!(open_after_a_mount(), refused, "a directory that is no store");
    fs::remove_file(path.join("notes")).unwrap();
    assert_eq!(open_after_a_mount(), reset, "an empty directory");
    now(FileStore::open(&path).unwrap().put("share", b"secret")).unwrap();
    assert_eq!(open_after_a_mount(), reset);

    std::os::unix::fs::symlink("share", path.join("link")).unwrap();
    assert_eq!(open_after_a_mount(), refused, "a planted link");
    fs::remove_file(path.join("link")).unwrap();

    // Only root can give a file away.
    let owner = std::os::unix::fs::MetadataExt::uid(&fs::metadata(&path).unwrap());
    for foreign in [path.join("share"), path.clone()] {
        if std::os::unix::fs::chown(&foreign, Some(owner + 1), None).is_ok() {
            assert_eq!(open_after_a_mount(), refused, "{}", foreign.display());
            std::os::unix::fs::chown(&foreign, Some(owner), None).unwrap();
        }
    }
}

#[test]
fn the_file_store_lists_without_reading_its_directory() {
    let disk = tempfile::tempdir().unwrap();
    let path = disk.path().join("store");
    now(FileStore::open(&path).unwrap().put("share.a.0", b"")).unwrap();
    let mut store = FileStore::open(&path).unwrap();
    for key in ["share.a.1", "share.a.2", "share.ab.0"] {
        now(store.put(key, b"")).unwrap();
    }
    now(store.erase("share.a.1")).unwrap();

    fs::rename(&path, disk.path().join("moved")).unwrap();
    assert_eq!(now(store.list("share.a.")).unwrap(), ["share.a.0", "share.a.2"]);
}
