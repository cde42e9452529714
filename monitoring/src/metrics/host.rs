//! Metrics common to nodes and coordinators: disk, memory, clock, certificates and governance
//! state.

use std::{collections::BTreeMap, fs, path::Path};

use quorate_file_guard::disk;
use quorate_io::bounded;
use quorate_proto::v1::{PairState, PolicyState};
use x509_parser::{
    certificate::X509Certificate, pem::Pem, prelude::FromDer as _,
    revocation_list::CertificateRevocationList,
};

use super::{MetricDescriptor, Scrape, exporter::since_1970};

const STORE: MetricDescriptor =
    MetricDescriptor::gauge("store_size_bytes", "Size of the store with its write-ahead log");
const FREE: MetricDescriptor =
    MetricDescriptor::gauge("disk_free_bytes", "Free space on the disk of the store");
const SIZE: MetricDescriptor =
    MetricDescriptor::gauge("disk_size_bytes", "Size of the disk of the store");
const MEMORY: MetricDescriptor =
    MetricDescriptor::gauge("memory_resident_bytes", "Resident memory of the process");
const TIME: MetricDescriptor =
    MetricDescriptor::gauge("clock_timestamp_seconds", "The host's wall clock");
const CLOCK_TRUSTED: MetricDescriptor = MetricDescriptor::gauge(
    "clock_believed",
    "0 while the service waits because its clock has jumped",
);
const BEGINS: MetricDescriptor = MetricDescriptor::gauge(
    "certificate_start_timestamp_seconds",
    "Start of validity of a certificate or revocation list",
);
const ENDS: MetricDescriptor = MetricDescriptor::gauge(
    "certificate_end_timestamp_seconds",
    "Expiry of a certificate or revocation list; 0 if its file cannot be read",
);
const FROZEN: MetricDescriptor =
    MetricDescriptor::gauge("frozen", "1 while signing is stopped by a freeze");
const POLICY: MetricDescriptor =
    MetricDescriptor::gauge("policy_version", "The policy in force; 0 for none");
const PENDING: MetricDescriptor = MetricDescriptor::gauge(
    "policy_pending_version",
    "The policy that is waiting for its delay; 0 for none",
);
const SUSPENDED: MetricDescriptor =
    MetricDescriptor::gauge("credentials_suspended", "Credentials that are suspended");
const BLAMED: MetricDescriptor =
    MetricDescriptor::gauge("node_convicted", "1 if the node was blamed for a protocol violation");
const DISPUTED: MetricDescriptor = MetricDescriptor::gauge(
    "pair_disputed",
    "1 if the node signs nothing with the peer because a check between them failed",
);

/// The maximum size of a PEM file, in bytes.
const PEM_BYTES: u64 = 8 << 20;

/// Reports the store's disk, the store's size if it is a file, and this process's memory.
pub fn resources(scrape: &mut Scrape, store: &Path) {
    if let Ok(file) = fs::metadata(store) {
        let log = fs::metadata(disk::with_suffix(store, "-wal")).map_or(0, |log| log.len());
        scrape.put(&STORE, &[], file.len().saturating_add(log));
    }
    if let Ok(disk) = rustix::fs::statvfs(disk::folder_of(store)) {
        scrape.put(&FREE, &[], disk.f_bavail.saturating_mul(disk.f_frsize));
        scrape.put(&SIZE, &[], disk.f_blocks.saturating_mul(disk.f_frsize));
    }
    if let Some(bytes) = crate::procfs::resident_bytes() {
        scrape.put(&MEMORY, &[], bytes);
    }
}

/// The bytes that this user may still write to the file system of `path`; `None` if unknown.
#[must_use]
pub fn free_bytes(path: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(path).ok()?;
    if disk.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY) {
        return Some(0);
    }
    // Some network and FUSE file systems report no sizes at all.
    (disk.f_blocks > 0).then(|| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Reports the host's clock and whether the service trusts it.
pub fn clock(scrape: &mut Scrape, is_trusted: bool) {
    scrape.put(&TIME, &[], since_1970());
    scrape.put(&CLOCK_TRUSTED, &[], is_trusted);
}

/// Reports this service's governance state: policy versions, freeze and suspensions.
pub fn decisions(scrape: &mut Scrape, policy: &PolicyState, is_frozen: bool, suspended: usize) {
    let in_force = if policy.active { policy.version } else { 0 };
    scrape.put(&POLICY, &[], in_force);
    scrape.put(&PENDING, &[], policy.pending_version);
    scrape.put(&FROZEN, &[], is_frozen);
    scrape.put(&SUSPENDED, &[], suspended);
}

/// Reports whether a node has been blamed for a protocol violation.
pub fn conviction(scrape: &mut Scrape, node: u16, is_blamed: bool) {
    scrape.put(&BLAMED, &[("node", &node.to_string())], is_blamed);
}

/// Reports a node's disputed pairs with the other nodes of the cluster file. A pair is disputed if
/// a check between the two nodes failed, so that they no longer sign together.
pub fn disputes(scrape: &mut Scrape, node: u16, nodes: &[u16], pairs: &[PairState]) {
    for peer in nodes.iter().filter(|peer| **peer != node) {
        let is_disputed =
            pairs.iter().any(|pair| pair.peer == u32::from(*peer) && pair.is_disputed());
        let node = node.to_string();
        let peer = peer.to_string();
        scrape.put(&DISPUTED, &[("node", &node), ("peer", &peer)], is_disputed);
    }
}

/// The start and end of a validity period, in Unix seconds.
type Validity = (i64, i64);

/// Reports the certificate in a file that expires first, since a chain or CA bundle fails with it.
/// `file` is the value of the metric's label.
pub fn certificate(scrape: &mut Scrape, file: &str, path: &Path) {
    let validity_of = |der: &Vec<u8>| {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let validity = parsed.validity();
        Some((validity.not_before.timestamp(), validity.not_after.timestamp()))
    };
    let all = blocks(path, "CERTIFICATE");
    report_first_expiry(scrape, file, all.iter().filter_map(validity_of));
}

/// Reports the first to expire among the newest revocation lists of all CAs.
pub fn revocation_list(scrape: &mut Scrape, path: &Path) {
    let mut newest: BTreeMap<Vec<u8>, Validity> = BTreeMap::new();
    for der in blocks(path, "X509 CRL") {
        if let Ok((_, list)) = CertificateRevocationList::from_der(&der) {
            let end = list.next_update().map_or(0, |time| time.timestamp());
            let known = newest.entry(list.issuer().as_raw().to_vec()).or_default();
            *known = (list.last_update().timestamp(), end).max(*known);
        }
    }
    report_first_expiry(scrape, "crl", newest.into_values());
}

fn report_first_expiry(scrape: &mut Scrape, file: &str, periods: impl Iterator<Item = Validity>) {
    let (start, end) = periods.min_by_key(|(_, end)| *end).unwrap_or_default();
    scrape.put(&BEGINS, &[("file", file)], start);
    scrape.put(&ENDS, &[("file", file)], end);
}

/// Returns the contents of a file's PEM blocks with this label; empty if it is unreadable.
fn blocks(path: &Path, label: &str) -> Vec<Vec<u8>> {
    let bytes = bounded::read(path, PEM_BYTES).unwrap_or_default();
    let all = Pem::iter_from_buffer(&bytes).map_while(Result::ok);
    let wanted = all.filter(|block| block.label == label);
    wanted.map(|block| block.contents).collect()
}
