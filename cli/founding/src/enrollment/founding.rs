//! The founding file: every host's requests, the cluster's public files and the recovery key, which
//! all hosts compare by one fingerprint.

use std::{collections::BTreeSet, path::Path};

use quorate_policy::cluster::ClusterFile;
use quorate_tls::identity::Leaf;
use serde_json::{Value, json};
use toml_edit::Array;

use super::{
    Bundle, Fingerprint, HostRequests, MAX_REQUESTS, Party, Request, TrustRoot, field, has_format,
    is_file_of, parse_grouped, pem, read_text, revocation_lists, root::certificates,
};
use crate::{Error, Result};

const FORMAT: &str = "quorate-founding-1";

/// A founding file. Nothing in it is trusted until `quorate setup accept` has kept it.
#[derive(Debug)]
pub struct FoundingFile {
    /// The cluster file and the CA certificate.
    pub root: TrustRoot,
    /// The public key to which the nodes encrypt their backups.
    pub recovery_key: [u8; 32],
    /// The founders, then the hosts that joined.
    pub hosts: Vec<HostRequests>,
    crl: String,
    /// The certificates of the hosts that this file adds, each with its PEM.
    certificates: Vec<(Leaf, String)>,
    /// The whole file, which the fingerprint covers.
    pub(crate) text: String,
}

impl FoundingFile {
    /// The name of the copy that a party keeps beside its cluster file.
    pub(crate) const ACCEPTED: &str = "accepted.founding";

    /// The name of an empty file beside that copy, if this party never checked the founders.
    pub const UNCHECKED: &str = "founders.unchecked";

    /// Renders a founding file. The revocation list and the certificates are PEM.
    pub fn render(
        root: &TrustRoot,
        recovery_key: [u8; 32],
        hosts: &[HostRequests],
        crl: &str,
        certificates: &str,
    ) -> String {
        let mut text = format!(
            "# A Quorate founding file. It contains no secrets. Do not edit it.\n\
             format = \"{FORMAT}\"\nrecovery_key = \"{}\"\nhosts = {}\n",
            hex::encode(recovery_key),
            Array::from_iter(hosts.iter().map(HostRequests::render))
        );
        for (key, value) in [
            ("cluster", root.cluster.render().as_str()),
            ("ca", root.ca_pem().as_str()),
            ("crl", crl),
            ("certificates", certificates),
        ] {
            text.push_str(&format!("{key} = '''\n{value}'''\n"));
        }
        text
    }

    /// Returns whether a file claims to be a founding file, by its name or its content.
    #[must_use]
    pub fn is_at(path: &Path) -> bool {
        // A pipe can be read only once.
        path.extension().is_some_and(|end| end == "founding")
            || (path.is_file() && is_file_of(path, FORMAT))
    }

    /// Reads the file that was accepted for the directory of a cluster file, if there is one.
    pub fn accepted(cluster_file: &Path) -> Result<Option<Self>> {
        Self::read_if_present(&cluster_file.with_file_name(Self::ACCEPTED))
    }

    pub(crate) fn read_if_present(path: &Path) -> Result<Option<Self>> {
        if path.symlink_metadata().is_err() {
            return Ok(None);
        }
        Self::read(path).map(Some)
    }

    /// Reads a founding file and verifies its requests.
    pub fn read(path: &Path) -> Result<Self> {
        Self::parse(path, &read_text(path)?)
    }

    /// Parses a founding file and verifies its requests. `path` names it in errors.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self> {
        let invalid = |what: &str| {
            Error::invalid(format_args!("{} {what}", path.display())).hint(
                "ask the CA's operator for the .founding file from `quorate setup found` or `quorate node enroll`",
            )
        };
        if !has_format(text, FORMAT) {
            return Err(invalid("is not a founding file"));
        }
        let (root, recovery_key, hosts, crl, issued) = super::parse(path, text, |tables| {
            let recovery_key = field(tables, "recovery_key", parse_grouped);
            let hosts = tables.read_key_or("", "hosts", Vec::<String>::new());
            let cluster = field(tables, "cluster", |text| ClusterFile::parse(text.as_bytes()));
            let authorities = field(tables, "ca", certificates);
            let crl = field(tables, "crl", revocation_lists);
            let issued = field(tables, "certificates", certificates);
            let root = TrustRoot { cluster: cluster?, authorities: authorities? };
            Some((root, recovery_key?, hosts?, crl?, issued?))
        })?;

        let hosts = hosts.iter().map(|text| HostRequests::parse(path, text));
        let hosts = hosts.collect::<Result<Vec<_>, _>>()?;
        let requests: Vec<&Request> = hosts.iter().flat_map(|host| &host.requests).collect();
        if requests.len() > MAX_REQUESTS {
            return Err(invalid(&format!("lists more than {MAX_REQUESTS} parties")));
        }
        let mut uncertified = BTreeSet::new();
        for request in requests {
            request.check_cluster(path, &root.cluster.cluster_id)?;
            uncertified.insert(*request.pin().as_bytes());
        }

        let mut certificates = Vec::new();
        for der in issued {
            let leaf = Leaf::read(&der, &root.cluster.cluster_id)
                .map_err(|error| invalid(&format!("has an invalid certificate: {error}")))?;
            if !uncertified.remove(leaf.pin.as_bytes()) {
                return Err(invalid("has a certificate without a request of its own"));
            }
            certificates.push((leaf, pem("CERTIFICATE", &der)));
        }

        // Editors and mail add or drop the last line break.
        let text = format!("{}\n", text.trim_end());
        Ok(Self { root, recovery_key, hosts, crl, certificates, text })
    }

    /// Fails if [`Self::write`] would refuse this path.
    pub(crate) fn check_output(path: &Path) -> Result<()> {
        super::check_replaceable(path, FORMAT)
    }

    /// Writes the file, replacing only an earlier founding file.
    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        super::write(path, FORMAT, &self.text)
    }

    /// The hash that all hosts compare.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.text)
    }

    /// Returns the hosts of the founding itself.
    pub fn founders(&self) -> impl Iterator<Item = &HostRequests> {
        self.hosts.iter().filter(|host| !host.is_joining())
    }

    /// Returns the certificate file for a request, if this file has its certificate.
    pub(crate) fn bundle(&self, request: &Request) -> Result<Option<Bundle>> {
        let found = self.certificates.iter().find(|(leaf, _)| leaf.pin == request.pin());
        found.map(|(_, pem)| Bundle::new(self.root.clone(), &self.crl, pem)).transpose()
    }

    /// Describes the file as JSON: the trust root's fields, with this file's fingerprint.
    #[must_use]
    pub fn json(&self) -> Value {
        let hosts = self.hosts.iter().map(|host| {
            let parties = host.requests.iter().map(|request| self.describe(host, request));
            json!({"name": host.name(), "parties": parties.collect::<Value>()})
        });
        let mut json = self.root.json();
        if let Value::Object(fields) = &mut json {
            fields.insert("fingerprint".to_owned(), self.fingerprint().hex().into());
            fields.insert("recovery_key".to_owned(), hex::encode(self.recovery_key).into());
            fields.insert("hosts".to_owned(), hosts.collect());
        }
        json
    }

    /// Describes each host and its parties, one host a line.
    #[must_use]
    pub fn host_lines(&self) -> Vec<String> {
        let line = |host: &HostRequests| {
            let parties = host.requests.iter().map(|request| self.describe(host, request));
            format!("host         {}: {}", host.name(), Vec::from_iter(parties).join(", "))
        };
        self.hosts.iter().map(line).collect()
    }

    fn describe(&self, host: &HostRequests, request: &Request) -> String {
        if let Some(fragment) = host.fragment_of(request) {
            let names = Vec::from_iter(fragment.keys().map(|key| key.id.as_str()));
            return format!("{} {}", fragment.role.as_str(), names.join(" with "));
        }
        if let Party::Node { identity, .. } = request.party
            && let Some(node) =
                self.root.cluster.nodes.iter().find(|node| node.identity == identity)
        {
            return format!("node {}", node.index);
        }
        format!("{} {}", request.party.word(), request.name)
    }
}
