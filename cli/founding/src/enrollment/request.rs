//! The request file: a party's public keys and its certificate signing request.
//!
//! The signing request's common name is the SHA-256 of the other fields, so the TLS key signs the
//! whole file. Anyone can write a request with any fields; only its code, compared with its owner,
//! shows whose it is.

use std::path::Path;

use quorate_host::settings::Reader;
use quorate_policy::{
    credential::CredentialKey,
    id::{ClusterId, PrincipalId},
};
use quorate_tls::identity::{Role, SpkiPin};
use sha2::{Digest as _, Sha256};

use super::{TlsKey, csr, field, grouped, has_format, parse_grouped, read_text};
use crate::{
    fail::{Exit, Fail},
    host_port::HostPort,
};

const FORMAT: &str = "quorate-request-1";

/// The author of a request, with its public keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Party {
    /// A node. It `joins` if its store was created for a cluster that is already in use.
    Node {
        identity: [u8; 32],
        exchange: [u8; 32],
        joins: bool,
    },
    Coordinator {
        address: HostPort,
    },
    /// An approver who may sign the first policy.
    Governor(CredentialKey),
    Approver(CredentialKey),
    /// A backend, with its initiator key.
    Backend(CredentialKey),
    Operator,
    /// The holder of a certificate with this role, or a node that has lost its directory.
    Renewal(Role),
}

impl Party {
    pub(crate) const fn word(&self) -> &'static str {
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
    pub(crate) const fn signing_key(&self) -> Option<&CredentialKey> {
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

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let key = |reader: &mut Reader<'_>, kinds: &[&str]| {
            let kind = reader.choice("", "kind", kinds)?;
            field(reader, "key", |text| CredentialKey::parse(&kind, text))
        };
        match reader.text("", "party", None)?.as_str() {
            "node" => {
                let [identity, exchange] =
                    ["identity", "exchange"].map(|name| field(reader, name, parse_grouped));
                let joins = reader.flag("", "joins", false)?;
                Some(Self::Node { identity: identity?, exchange: exchange?, joins })
            }
            "coordinator" => field(reader, "address", HostPort::parse_dialable)
                .map(|address| Self::Coordinator { address }),
            "governor" => key(reader, &["ed25519", "ssh"]).map(Self::Governor),
            "approver" => key(reader, &["ed25519", "ssh"]).map(Self::Approver),
            "backend" => key(reader, &["ed25519"]).map(Self::Backend),
            "operator" => Some(Self::Operator),
            "renewal" => field(reader, "role", str::parse).map(Self::Renewal),
            _ => {
                reader.complain("", "party", "party is not one that this version knows");
                None
            }
        }
    }
}

/// A request whose proof of possession is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) cluster_id: ClusterId,
    /// The name that the party gave itself.
    pub(crate) name: PrincipalId,
    pub(crate) party: Party,
    /// The TLS key's `SubjectPublicKeyInfo`.
    pub(crate) spki: Vec<u8>,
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
    pub(crate) fn sign(
        cluster_id: ClusterId,
        name: PrincipalId,
        party: Party,
        key: &TlsKey,
    ) -> Result<Self, Fail> {
        let subject = common_name(&cluster_id, &name, &party);
        let csr = key.request(&subject)?;
        let spki = csr::verify(&csr, &subject).map_err(Fail::failed)?;
        Ok(Self { cluster_id, name, party, spki, csr })
    }

    /// Returns whether a file claims to be a request.
    pub(crate) fn is_at(path: &Path) -> bool {
        read_text(path).is_ok_and(|text| has_format(&text, FORMAT))
    }

    /// Reads and verifies a request.
    pub(crate) fn read(path: &Path) -> Result<Self, Fail> {
        Self::parse(path, &read_text(path)?)
    }

    /// Parses and verifies a request. `path` names it in errors.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, Fail> {
        if !has_format(text, FORMAT) {
            return Err(Fail::invalid(format_args!("{} is not a request file", path.display()))
                .hint("pass a .request file from `quorate setup` or `quorate cert request`"));
        }
        let (cluster_id, name, party, csr) = super::parse(path, text, |reader| {
            let cluster_id = field(reader, "cluster_id", ClusterId::parse);
            let name = field(reader, "name", PrincipalId::parse);
            let (party, csr) = (Party::read(reader), reader.text("", "csr", None));
            Some((cluster_id?, name?, party?, csr?))
        })?;
        let spki = csr::verify(&csr, &common_name(&cluster_id, &name, &party)).map_err(|why| {
            Fail::new(Exit::Security, format_args!("{} was altered: {why}", path.display()))
                .hint("ask its owner for the file again, and compare its request code with them")
        })?;
        Ok(Self { cluster_id, name, party, spki, csr })
    }

    /// Fails unless the request at `path` is for this cluster.
    pub(crate) fn check_cluster(&self, path: &Path, expected: &ClusterId) -> Result<(), Fail> {
        if self.cluster_id == *expected {
            return Ok(());
        }
        let (path, found) = (path.display(), &self.cluster_id);
        Err(Fail::invalid(format_args!("{path} is for cluster {found}, not for {expected}"))
            .hint("all parties must pass the same --cluster-id; keys cannot move to another id"))
    }

    /// Fails if [`Self::write`] would refuse this path.
    pub(crate) fn check_output(path: &Path) -> Result<(), Fail> {
        super::check_replaceable(path, FORMAT)
    }

    /// Writes the request, replacing only an earlier request.
    pub(crate) fn write(&self, path: &Path) -> Result<(), Fail> {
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
    pub(crate) fn pin(&self) -> SpkiPin {
        SpkiPin::of_spki(&self.spki)
    }

    /// The first 128 bits of a SHA-256 over the TLS key and all fields.
    pub(crate) fn code(&self) -> [u8; 16] {
        let hash = Sha256::new()
            .chain_update(self.pin().as_bytes())
            .chain_update(signed_fields(&self.cluster_id, &self.name, &self.party))
            .finalize();
        let mut code = [0; 16];
        code.iter_mut().zip(hash).for_each(|(to, byte)| *to = byte);
        code
    }

    /// The code as its owner reads it out.
    pub(crate) fn code_text(&self) -> String {
        grouped(&self.code(), 2)
    }
}
