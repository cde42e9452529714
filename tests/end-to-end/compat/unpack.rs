//! Prepares an archived cluster to run on this machine, at any date after it was written.
//!
//! Only configuration and certificates are changed. Stores, journals, logs and backups stay as the
//! release wrote them.

use std::{
    fs,
    path::{Path, PathBuf},
};

use quorate_demo::local::free_address;
use quorate_policy::cluster::ClusterFile;
use quorate_testkit::archives;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, KeyUsagePurpose};

use crate::{
    verbs::run_ok,
    world::{POOL_ENTRIES, set_pool_entries},
};

pub(super) const SERVICES: [&str; 4] = ["coordinator", "node-1", "node-2", "node-3"];

/// By default the coordinator removes a request from its store after 400 days.
pub(super) const LONGEST_RETENTION: &str =
    "\n[retention]\nrequests = \"36500d\"\nevents = \"36500d\"\n";

/// Unpacks a release's archive into `dir`, and returns the directory created by `cluster init`.
pub(super) fn unpack_cluster(release: &str, dir: &Path) -> PathBuf {
    archives::unpack(&format!("store-{release}"), dir);
    let root = dir.join("custody");

    move_to_free_address(&root);
    renew_certificates(&root);
    for node in &SERVICES[1..] {
        set_pool_entries(&root.join(node).join("node.toml"), POOL_ENTRIES);
    }

    let config = root.join("coordinator/coordinator.toml");
    let text = fs::read_to_string(&config).expect("a file");
    fs::write(config, text + LONGEST_RETENTION).expect("written");
    root
}

/// Replaces the coordinator's address in its configuration and in the services' cluster files.
fn move_to_free_address(root: &Path) {
    let file = fs::read(root.join("cluster.toml")).expect("a file");
    let old = ClusterFile::parse(&file).expect("a cluster file").coordinator.addr;
    let new = free_address().expect("a port").to_string();

    let copies = SERVICES.map(|service| root.join(service).join("cluster.toml"));
    let others = ["cluster.toml", "coordinator/coordinator.toml"].map(|file| root.join(file));
    for path in copies.iter().filter(|copy| copy.exists()).chain(&others) {
        let text = fs::read_to_string(path).expect("a file");
        fs::write(path, text.replace(&old, &new)).expect("written");
    }
}

/// Replaces all that expires: the CA's certificate, those that it issued, and the revocation list.
fn renew_certificates(root: &Path) {
    // This build must be able to sign with the CA as it was archived.
    run_ok(root, "cert crl");

    extend_ca(root);

    // The second command also copies the CA's certificate into the services' directories.
    run_ok(root, "cert rotate all");
    run_ok(root, "cert crl");
}

/// Replaces the certificate of the CA in `dir`, whose ten years no subcommand extends.
pub(super) fn extend_ca(dir: &Path) {
    let key = fs::read_to_string(dir.join("ca/ca.key")).expect("a file");
    let key = KeyPair::from_pem(&key).expect("the CA's key");
    // The default parameters are valid until 4096.
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params.self_signed(&key).expect("a certificate");
    fs::write(dir.join("ca/ca.pem"), certificate.pem()).expect("written");
}
