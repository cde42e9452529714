//! The log on real folders.
#![cfg(test)]
#![expect(clippy::arithmetic_side_effects, reason = "an overflow fails the test")]

mod archiving;
mod cosigning;
mod crashes;
mod interop;
mod lost_files;
mod reading;
mod request_tables;

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use audit::{AuditEntry, Kind, Log, LogKey, Options, Trust};
use ed25519_dalek::{Signer as _, SigningKey};
use tempfile::TempDir;

const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

fn identity(node: u8) -> SigningKey {
    SigningKey::from_bytes(&[node; 32])
}

/// Party 0 is the coordinator.
fn key(party: u8) -> Arc<LogKey> {
    let sign = |digest: &[u8; 32]| identity(party).sign(digest).to_bytes();
    match party {
        0 => LogKey::coordinator(&[0; 32], "c-01").unwrap(),
        _ => LogKey::node(&[party; 32], "c-01", party.into(), sign).unwrap(),
    }
}

fn trust() -> Trust {
    let nodes = (1..=3).map(|node| (node.into(), identity(node).verifying_key().to_bytes()));
    Trust::new("c-01", nodes)
}

/// Options under which checkpoints are published only on request.
fn options() -> Options {
    let mut options = Options::default();
    (options.interval, options.patience) = (Duration::from_secs(3600), WAIT_TIMEOUT);
    options
}

fn open(dir: &Path, party: u8) -> Log {
    Log::open(dir, key(party), options()).unwrap()
}

fn fresh(party: u8) -> (TempDir, Log) {
    let dir = TempDir::new().unwrap();
    let log = open(dir.path(), party);
    (dir, log)
}

fn request(n: u64) -> [u8; 32] {
    [u8::try_from(n % 100).unwrap(); 32]
}

fn entry(n: u64) -> AuditEntry {
    AuditEntry::new(Kind::SHARE, 1000 * n).request(request(n)).with("n", n)
}

async fn fill(log: &Log, range: Range<u64>) {
    for n in range {
        log.append(entry(n));
    }
    log.flush().await.unwrap();
}

/// Copies a log's folder. For an open, idle log this simulates a crash.
fn copy(from: &Path) -> TempDir {
    let to = TempDir::new().unwrap();
    let mut folders = vec![(from.to_owned(), to.path().to_owned())];
    while let Some((from, to)) = folders.pop() {
        fs::create_dir_all(&to).unwrap();
        // The writer may still be removing old partial tiles.
        for file in fs::read_dir(from).into_iter().flatten().flatten() {
            let target = to.join(file.file_name());
            if file.path().is_dir() {
                folders.push((file.path(), target));
            } else {
                let _ = fs::copy(file.path(), target);
            }
        }
    }
    to
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}
