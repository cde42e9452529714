//! The files that pass between hosts and the offline CA. A `key` is the path of a TLS key.

use std::{
    fmt::{Debug, Display},
    path::Path,
    str::FromStr,
};

use quorate_policy::{
    cluster::{ClusterFile, NodeEntry},
    id::{ClusterId, PrincipalId},
};
use quorate_tls::identity::{Serial, SpkiPin};

use crate::{
    enrollment::{self, Bundle, Party, Renewal, RenewalFile, Request, TlsKey},
    fail::Fail,
    init::host,
};

#[must_use]
pub fn pem(label: &str, der: &[u8]) -> String {
    enrollment::pem(label, der)
}

/// The party that requests a certificate.
#[derive(Clone, Copy, Debug)]
pub enum Requester<'a> {
    JoiningNode(&'a NodeEntry),
    Coordinator { address: &'a str },
    Operator,
}

/// A certificate request whose signature is valid.
#[derive(Debug)]
pub struct CertificateRequest(Request);

impl CertificateRequest {
    pub fn sign(
        cluster: ClusterId,
        name: PrincipalId,
        requester: Requester<'_>,
        key: &Path,
    ) -> Result<Self, Fail> {
        let party = match requester {
            Requester::JoiningNode(node) => {
                Party::Node { identity: node.identity, exchange: node.exchange, joins: true }
            }
            Requester::Coordinator { address } => {
                Party::Coordinator { address: address.parse().map_err(Fail::invalid)? }
            }
            Requester::Operator => Party::Operator,
        };
        Request::sign(cluster, name, party, &TlsKey::open(key)?).map(Self)
    }

    pub fn read(path: &Path) -> Result<Self, Fail> {
        Request::read(path).map(Self)
    }

    pub fn write(&self, path: &Path) -> Result<(), Fail> {
        self.0.write(path)
    }

    #[must_use]
    pub fn code(&self) -> [u8; 16] {
        self.0.code()
    }

    #[must_use]
    pub fn spki(&self) -> &[u8] {
        &self.0.spki
    }

    #[must_use]
    pub const fn party(&self) -> &(impl Debug + PartialEq + use<>) {
        &self.0.party
    }
}

/// The signed fields of a renewal.
#[derive(Debug, PartialEq, Eq)]
pub struct RenewalFields {
    replaces: Serial,
    current: SpkiPin,
    spki: Vec<u8>,
}

pub fn sign_renewal(
    cluster: &ClusterId,
    replaces: &Serial,
    current_key: &Path,
    next_key: &Path,
) -> Result<String, Fail> {
    Renewal::sign(cluster, replaces, &TlsKey::open(current_key)?, &TlsKey::open(next_key)?)
}

pub fn verify_renewal(text: &str, cluster: &ClusterId) -> Result<RenewalFields, &'static str> {
    let Renewal { replaces, current, spki } = Renewal::verify(text, cluster)?;
    Ok(RenewalFields { replaces, current, spki })
}

/// Encodes a renewal file with these requests and no policy.
pub fn encode_renewal_requests(requests: Vec<String>) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&RenewalFile::Requests { policy: String::new(), requests })
}

/// Returns the requests in a renewal file, or `None` for any other kind of file.
pub fn read_renewal_requests(path: &Path) -> Result<Option<Vec<String>>, Fail> {
    Ok(match RenewalFile::read(path)? {
        Some(RenewalFile::Requests { requests, .. }) => Some(requests),
        Some(RenewalFile::Certificates { .. }) | None => None,
    })
}

/// A cluster file and the certificates of its CAs.
#[derive(Debug, PartialEq, Eq)]
pub struct TrustRoot(enrollment::TrustRoot);

impl TrustRoot {
    pub fn read(cluster: &Path, ca: &Path) -> Result<Self, Fail> {
        enrollment::TrustRoot::read(cluster, ca).map(Self)
    }

    /// Reads the trust root of a certificate file.
    pub fn read_bundle(path: &Path) -> Result<Self, Fail> {
        Bundle::read(path).map(|bundle| Self(bundle.root))
    }

    /// Writes a certificate file with this trust root.
    pub fn write_bundle(&self, crl: &str, certificate: &str, path: &Path) -> Result<(), Fail> {
        Bundle::new(self.0.clone(), crl, certificate)?.write(path)
    }

    #[must_use]
    pub fn fingerprint(&self) -> impl Debug + Display + FromStr<Err = String> + PartialEq + use<> {
        self.0.fingerprint()
    }

    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        self.0.lines()
    }

    pub fn check_entries(&self) -> Result<(), String> {
        enrollment::check_entries(&self.0.cluster)
    }
}

/// A founding file whose requests are valid.
#[derive(Debug)]
pub struct FoundingFile(enrollment::FoundingFile);

impl FoundingFile {
    /// Renders a founding file whose only host has this request.
    #[must_use]
    pub fn render(root: &TrustRoot, request: &CertificateRequest, crl: &str, pem: &str) -> String {
        let requests = vec![request.0.clone()];
        let host = enrollment::HostRequests { requests, fragments: Vec::new() };
        enrollment::FoundingFile::render(&root.0, [9; 32], &[host], crl, pem)
    }

    pub fn read(path: &Path) -> Result<Self, Fail> {
        enrollment::FoundingFile::read(path).map(Self)
    }

    #[must_use]
    pub fn fingerprint(&self) -> String {
        self.0.fingerprint().hex()
    }

    /// Returns the lines that a host reviews, and the recovery key.
    #[must_use]
    pub fn content(&self) -> (Vec<String>, [u8; 32]) {
        ([self.0.root.lines(), self.0.host_lines()].concat(), self.0.recovery_key)
    }
}

/// The part of a policy that a service's host contributes.
#[derive(Debug)]
pub struct PolicyFragment(enrollment::PolicyFragment);

impl PolicyFragment {
    pub fn read(path: &Path) -> Result<Self, Fail> {
        enrollment::PolicyFragment::read(path).map(Self)
    }

    pub fn write(&self, path: &Path) -> Result<(), Fail> {
        self.0.write(path)
    }
}

/// Reads a host's `.requests` file, and renders it again.
pub fn read_host_requests(path: &Path) -> Result<String, Fail> {
    enrollment::HostRequests::read(path).map(|host| host.render())
}

/// Reads the identity file of a node that joins `cluster` under `index`.
pub fn read_node_identity(
    path: &Path,
    cluster: &ClusterFile,
    index: u16,
) -> Result<NodeEntry, Fail> {
    host::read(path, cluster, index)
}
