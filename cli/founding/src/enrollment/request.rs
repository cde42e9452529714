//! The request file: a party's public keys and its certificate signing request.
//!
//! The signing request's common name is the SHA-256 of the other fields, so the TLS key signs the
//! whole file. Anyone can write a request with any fields; only its code, compared with its owner,
//! shows whose it is.

use std::path::{Path, PathBuf};

use quorate_host::settings::{Tables, value::Text};
use quorate_policy::{
    credential::CredentialKey,
    id::{ClusterId, PrincipalId},
};
use quorate_tls::identity::{Role, SpkiPin};
use sha2::{Digest as _, Sha256};

use super::{
    MAX_REQUESTS, TlsKey, csr, field, grouped, has_format, is_file_of, parse_grouped, read_text,
};
use crate::{Error, HostPort, Result};

const FORMAT: &str = "quorate-request-1";

/// The author of a request, with its public keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Party {
    /// A node. It `joins` if its store was created for a cluster that is already in use.
    Node {
        /// Its Ed25519 key.
        identity: [u8; 32],
        /// Its X25519 key.
        exchange: [u8; 32],
        /// Whether it comes after the founding.
        joins: bool,
    },
    /// A coordinator.
    Coordinator {
        /// The address at which nodes and clients reach it.
        address: HostPort,
    },
    /// An approver who may sign the first policy.
    Governor(CredentialKey),
    /// Any other approver.
    Approver(CredentialKey),
    /// A backend, with its initiator key.
    Backend(CredentialKey),
    /// An operator, who has only a certificate.
    Operator,
    /// The holder of a certificate with this role, or a node that has lost its directory.
    Renewal(Role),
}

impl Party {
    /// The kind of party, as its request file names it.
    #[must_use]
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Node { .. } => "node",
            Self::Coordinator { .. } => "coordinator",
            Self::Governor(_) => "governor",
            Self::Approver(_) => "approver",
            Self::Backend(_) => "backend",
            Self::Operator => "operator",
            Self::Renewal(_) => "renewal",
        }
    }

    /// The key with which the party signs statements or payment requests.
    #[must_use]
    pub const fn signing_key(&self) -> Option<&CredentialKey> {
        match self {
            Self::Governor(key) | Self::Approver(key) | Self::Backend(key) => Some(key),
            Self::Node { .. } | Self::Coordinator { .. } | Self::Operator | Self::Renewal(_) => {
                None
            }
        }
    }

    fn render(&self) -> String {
        let fields = match self {
            Self::Node { identity, exchange, joins } => format!(
                "identity = \"{}\"\nexchange = \"{}\"\njoins = {joins}\n",
                hex::encode(identity),
                hex::encode(exchange)
            ),
            Self::Coordinator { address } => format!("address = \"{address}\"\n"),
            Self::Governor(key) | Self::Approver(key) | Self::Backend(key) => {
                format!("kind = \"{}\"\nkey = \"{key}\"\n", key.kind())
            }
            Self::Operator => String::new(),
            Self::Renewal(role) => format!("role = \"{role}\"\n"),
        };
        format!("party = \"{}\"\n{fields}", self.word())
    }

    fn read(tables: &mut Tables<'_>) -> Option<Self> {
        let key = |tables: &mut Tables<'_>, kinds: &[&str]| {
            let kind = tables.read_choice("", "kind", kinds)?;
            field(tables, "key", |text| CredentialKey::parse(kind, text))
        };
        match tables.read_key::<Text>("", "party")?.0.as_str() {
            "node" => {
                let [identity, exchange] =
                    ["identity", "exchange"].map(|name| field(tables, name, parse_grouped));
                let joins = tables.read_key_or("", "joins", false)?;
                Some(Self::Node { identity: identity?, exchange: exchange?, joins })
            }
            "coordinator" => field(tables, "address", HostPort::parse_dialable)
                .map(|address| Self::Coordinator { address }),
            "governor" => key(tables, &["ed25519", "ssh"]).map(Self::Governor),
            "approver" => key(tables, &["ed25519", "ssh"]).map(Self::Approver),
            "backend" => key(tables, &["ed25519"]).map(Self::Backend),
            "operator" => Some(Self::Operator),
            "renewal" => field(tables, "role", str::parse).map(Self::Renewal),
            _ => {
                tables.complain("", "party", "party is not one that this version knows");
                None
            }
        }
    }
}

/// A request whose proof of possession is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The cluster that the keys are for.
    pub cluster_id: ClusterId,
    /// The name that the party gave itself.
    pub name: PrincipalId,
    /// Its role and public keys.
    pub party: Party,
    /// The TLS key's `SubjectPublicKeyInfo`.
    pub spki: Vec<u8>,
    csr: String,
}

/// Renders the fields that the TLS key signs.
fn signed_fields(cluster_id: &ClusterId, name: &PrincipalId, party: &Party) -> String {
    let party = party.render();
    format!("format = \"{FORMAT}\"\ncluster_id = \"{cluster_id}\"\nname = \"{name}\"\n{party}")
}

fn common_name(cluster_id: &ClusterId, name: &PrincipalId, party: &Party) -> String {
    hex::encode(Sha256::digest(signed_fields(cluster_id, name, party)))
}

impl Request {
    /// Creates a request for a certificate for `key`.
    pub fn sign(
        cluster_id: ClusterId,
        name: PrincipalId,
        party: Party,
        key: &TlsKey,
    ) -> Result<Self> {
        let subject = common_name(&cluster_id, &name, &party);
        let csr = key.request(&subject)?;
        let spki = csr::verify(&csr, &subject).map_err(Error::failed)?;
        Ok(Self { cluster_id, name, party, spki, csr })
    }

    /// Returns whether a file claims to be a request.
    #[must_use]
    pub fn is_at(path: &Path) -> bool {
        is_file_of(path, FORMAT)
    }

    /// Reads and verifies a request.
    pub fn read(path: &Path) -> Result<Self> {
        Self::parse(path, &read_text(path)?)
    }

    /// Parses and verifies a request. `path` names it in errors.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self> {
        if !has_format(text, FORMAT) {
            return Err(Error::invalid(format_args!("{} is not a request file", path.display()))
                .hint("pass a .request file from `quorate setup` or `quorate cert request`"));
        }
        let (cluster_id, name, party, csr) = super::parse(path, text, |tables| {
            let cluster_id = field(tables, "cluster_id", ClusterId::parse);
            let name = field(tables, "name", PrincipalId::parse);
            let party = Party::read(tables);
            let csr = tables.read_key("", "csr").map(|Text(csr)| csr);
            Some((cluster_id?, name?, party?, csr?))
        })?;
        let spki = csr::verify(&csr, &common_name(&cluster_id, &name, &party)).map_err(|why| {
            Error::security(format_args!("{} was altered: {why}", path.display()))
                .hint("ask its owner for the file again, and compare its request code with them")
        })?;
        Ok(Self { cluster_id, name, party, spki, csr })
    }

    /// Fails if one command is given too many request files.
    pub(crate) fn check_count(paths: &[PathBuf]) -> Result<()> {
        if paths.len() > MAX_REQUESTS {
            return Err(Error::usage(format_args!("more than {MAX_REQUESTS} request files")));
        }
        Ok(())
    }

    /// Fails unless the request at `path` is for this cluster.
    pub(crate) fn check_cluster(&self, path: &Path, expected: &ClusterId) -> Result<()> {
        if self.cluster_id == *expected {
            return Ok(());
        }
        let path = path.display();
        let found = &self.cluster_id;
        Err(Error::invalid(format_args!("{path} is for cluster {found}, not for {expected}"))
            .hint("all parties must pass the same --cluster-id; keys cannot move to another id"))
    }

    /// Fails if [`Self::write`] would refuse this path.
    pub(crate) fn check_output(path: &Path) -> Result<()> {
        super::check_replaceable(path, FORMAT)
    }

    /// Writes the request, replacing only an earlier request.
    pub fn write(&self, path: &Path) -> Result<()> {
        super::write(path, FORMAT, &self.render())
    }

    pub(crate) fn render(&self) -> String {
        format!(
            "# A Quorate certificate request. It contains no secrets. Do not edit it.\n{}csr = '''\n{}'''\n",
            signed_fields(&self.cluster_id, &self.name, &self.party),
            self.csr
        )
    }

    /// The pin of the TLS key.
    #[must_use]
    pub fn pin(&self) -> SpkiPin {
        SpkiPin::of_spki(&self.spki)
    }

    /// The first 128 bits of a SHA-256 over the TLS key and all fields.
    #[must_use]
    pub fn code(&self) -> [u8; 16] {
        let hash = Sha256::new()
            .chain_update(self.pin().as_bytes())
            .chain_update(signed_fields(&self.cluster_id, &self.name, &self.party))
            .finalize();
        let mut code = [0; 16];
        code.iter_mut().zip(hash).for_each(|(to, byte)| *to = byte);
        code
    }

    /// The code as its owner reads it out.
    #[must_use]
    pub fn code_text(&self) -> String {
        grouped(&self.code(), 2)
    }
}
