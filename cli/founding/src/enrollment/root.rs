//! The cluster file and the CA certificate, which all parties compare by one fingerprint.

use std::{collections::BTreeMap, fmt, path::Path, str::FromStr};

use quorate_policy::{
    cluster::{ClusterFile, Governor},
    credential::CredentialKey,
};
use quorate_proto::convert::reshare::roster_of;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{grouped, parse_grouped, pem, read_text};
use crate::{Error, HostPort, Result};

/// The SHA-256 of a founding file, or of the cluster file followed by the CA certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint([u8; 32]);

impl Fingerprint {
    pub(super) fn of(text: &str) -> Self {
        Self(Sha256::digest(text).into())
    }

    /// The 64 digits without separators, as `sha256sum` prints them.
    #[must_use]
    pub fn hex(&self) -> String {
        hex::encode(self.0)
    }
}

impl FromStr for Fingerprint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse_grouped(text).map(Self)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&grouped(&self.0, 4))
    }
}

/// The files that decide whom a host trusts. Both are hashed and installed in their canonical form,
/// so a host never stores a byte that the fingerprint does not cover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustRoot {
    /// The cluster file.
    pub cluster: ClusterFile,
    pub(super) authorities: Vec<CertificateDer<'static>>,
}

impl TrustRoot {
    /// Reads a cluster file and a CA file.
    pub fn read(cluster: &Path, ca: &Path) -> Result<Self> {
        Ok(Self {
            cluster: read_cluster(cluster)?,
            authorities: certificates(&read_text(ca)?)
                .map_err(|why| Error::invalid_file(ca, why))?,
        })
    }

    /// Returns the same CA with another cluster file.
    pub(crate) fn with_cluster(&self, cluster: ClusterFile) -> Self {
        Self { cluster, authorities: self.authorities.clone() }
    }

    pub(crate) const fn authority_count(&self) -> usize {
        self.authorities.len()
    }

    pub(crate) fn ca_pem(&self) -> String {
        self.authorities.iter().map(|der| pem("CERTIFICATE", der)).collect()
    }

    /// The hash that all parties compare.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(self.cluster.render() + &self.ca_pem()))
    }

    /// Describes everything that the fingerprint covers, one entry a line.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let ClusterFile { cluster_id, threshold, minority_threshold, coordinator, nodes, genesis } =
            &self.cluster;
        let minority = if *minority_threshold { "; a MINORITY of them is allowed" } else { "" };
        let mut lines = vec![
            format!("cluster      {cluster_id}"),
            format!("threshold    {threshold} of {} nodes sign{minority}", nodes.len()),
            format!("genesis.min  {} of the governors sign the first policy", genesis.min),
        ];

        lines.extend(nodes.iter().map(|node| {
            let identity = hex::encode(node.identity);
            let exchange = hex::encode(node.exchange);
            format!("node {:<7} identity {identity} exchange {exchange}", node.index)
        }));
        lines.extend(genesis.governors.iter().map(|Governor { person, credential, key }| {
            format!(
                "governor     {person}/{credential} {} check code {}",
                key.kind(),
                key.check_code()
            )
        }));

        lines.push(format!("coordinator  server name {}", coordinator.server_name));
        lines.extend(
            coordinator.addresses().map(|address| format!("coordinator  address {address}")),
        );
        let pins = coordinator.pins.iter().map(hex::encode);
        lines.extend(pins.map(|pin| format!("coordinator  pin {pin}")));
        lines.extend(self.ca_hashes().map(|hash| format!("CA           SHA-256 {hash}")));
        lines
    }

    fn ca_hashes(&self) -> impl Iterator<Item = String> {
        self.authorities.iter().map(|der| hex::encode(Sha256::digest(der)))
    }

    /// The content of [`Self::lines`] and the fingerprint, as JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        let ClusterFile { cluster_id, threshold, minority_threshold, coordinator, nodes, genesis } =
            &self.cluster;
        let nodes = nodes.iter().map(|node| {
            json!({
                "index": node.index, "identity": hex::encode(node.identity),
                "exchange": hex::encode(node.exchange),
            })
        });
        let governors = genesis.governors.iter().map(|governor| {
            json!({
                "person": governor.person.as_str(), "credential": governor.credential.as_str(),
                "public_key": governor.key.to_string(), "check_code": governor.key.check_code(),
            })
        });
        json!({
            "fingerprint": self.fingerprint().hex(), "cluster_id": cluster_id.as_str(),
            "threshold": threshold, "minority_threshold": minority_threshold,
            "genesis_min": genesis.min, "nodes": nodes.collect::<Value>(),
            "governors": governors.collect::<Value>(), "server_name": coordinator.server_name,
            "coordinators": coordinator.addresses().collect::<Value>(),
            "pins": coordinator.pins.iter().map(hex::encode).collect::<Value>(),
            "ca": self.ca_hashes().collect::<Value>(),
        })
    }
}

/// Reads a cluster file that may have travelled by mail.
pub(crate) fn read_cluster(path: &Path) -> Result<ClusterFile> {
    ClusterFile::parse(read_text(path)?.as_bytes())
        .map_err(|error| Error::invalid_file(path, error))
}

/// Parses one or more PEM certificates.
pub(crate) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(all) if !all.is_empty() => Ok(all),
        _ => Err("expected a PEM certificate"),
    }
}

/// Checks what the cluster file's parser does not: that nodes can start with these keys, that no
/// node shares a key with a governor, and that the coordinators can be dialled.
pub fn check_entries(cluster: &ClusterFile) -> Result<(), String> {
    roster_of(cluster).map_err(|error| error.to_string())?;
    let material = |key| CredentialKey::Ed25519(key).material();
    let identities: BTreeMap<String, u16> =
        cluster.nodes.iter().map(|node| (material(node.identity), node.index)).collect();
    for governor in &cluster.genesis.governors {
        if let Some(index) = identities.get(&governor.key.material()) {
            return Err(format!("governor {} has the same key as node {index}", governor.person));
        }
    }

    for address in cluster.coordinator.addresses() {
        HostPort::parse_dialable(address)
            .map_err(|why| format!("coordinator address {address}: {why}"))?;
    }
    Ok(())
}
