//! Adds a node to a cluster that is in use.

use std::path::{Path, PathBuf};

use quorate_node_cli::commands::{
    backup::recipient,
    init::{StoreKind, make_store},
};
use quorate_policy::{
    cluster::{ClusterFile, MAX_NODES, NodeEntry, is_majority},
    document::PolicyHash,
};
use quorate_tls::identity::Role;

use super::{ClusterDir, Grant, SignOptions, Signed, valid_for, write_new_identity};
use crate::{
    Error, Result,
    enrollment::{
        Bundle, FoundingFile, HostRequests, Party, Request, check_new_node, read_node_identity,
    },
    service::{PublicFiles, write_node_config},
    trial::configure_backups,
};

/// The operator's choices for a new node.
#[derive(Clone, Copy, Debug)]
pub struct EnrollOptions<'a> {
    /// The node's `.requests` file, request file or identity file. Without one, its store is
    /// created here.
    pub from: Option<&'a Path>,
    /// The request code that the node's operator read out.
    pub code: Option<[u8; 16]>,
    /// The recovery key or its file, instead of the one in the CA's last founding file.
    pub recovery_key: Option<&'a str>,
    /// The policy version that the history of a store created here must contain.
    pub policy: Option<PolicyHash>,
    /// Whether the node may turn the threshold into a minority.
    pub minority_threshold: bool,
    /// The validity of the certificate.
    pub days: u16,
}

/// The CA's output for a new node.
#[derive(Debug)]
pub enum Enrolled {
    /// A founding file and a certificate file, for a `.requests` file.
    FoundingFile {
        /// The node's request.
        request: Box<Request>,
        /// The founding file.
        file: Box<FoundingFile>,
        /// Its path.
        out: PathBuf,
        /// The path of the certificate file.
        certificate: PathBuf,
    },
    /// The certificate file at this path, for a request file.
    Certificate(Box<Signed>, PathBuf),
    /// The node's directory, with its TLS key.
    Directory,
}

impl ClusterDir {
    /// Adds a node to the cluster file and certifies it. Returns its entry.
    pub fn enroll(&self, options: EnrollOptions<'_>) -> Result<(NodeEntry, Enrolled)> {
        if let Some(path) = options.from.filter(|path| HostRequests::is_at(path)) {
            return self.enroll_host(path, options);
        }
        if options.recovery_key.is_some() {
            return Err(Error::usage("--recovery-key needs a .requests file in --from")
                .hint("nothing was signed; pass the file from `quorate setup host --join`"));
        }

        let mut cluster = self.cluster.clone();
        let index = prepare_for_node(&mut cluster, options)?;
        let issuer = self.issuer()?;
        if let Some(path) = options.from.filter(|path| Request::is_at(path)) {
            return self.enroll_request(path, cluster, index, options);
        }
        if options.code.is_some() {
            return Err(Error::usage("--code needs a request file in --from")
                .hint("nothing was signed; pass the file from `quorate setup node --join`"));
        }

        let known =
            options.from.map(|path| read_node_identity(path, &cluster, index)).transpose()?;
        let dir = self.layout.node(index);
        write_new_identity(&dir, &issuer.issue(Role::Node(index), valid_for(options.days)?)?)?;
        write_node_config(&dir, index, PublicFiles::Own)?;
        let entry = match known {
            // Its store is already on its host.
            Some(entry) => entry,
            None => {
                let policy = options.policy.ok_or_else(|| Error::usage("pass --policy"))?;
                let keys = make_store(&dir, &cluster.cluster_id, StoreKind::Joining(policy))?;
                configure_backups(&self.layout, index)?;
                NodeEntry { index, identity: keys.identity, exchange: keys.exchange }
            }
        };

        cluster.nodes.push(entry);
        self.write_cluster(&cluster)?;
        Ok((entry, Enrolled::Directory))
    }

    fn enroll_request(
        &self,
        path: &Path,
        mut cluster: ClusterFile,
        index: u16,
        options: EnrollOptions<'_>,
    ) -> Result<(NodeEntry, Enrolled)> {
        let request = Request::read(path)?;
        self.check_request(path, &request, options.code)?;
        // A founder's store does not record that it missed earlier spending.
        let Party::Node { identity, exchange, joins: true } = request.party else {
            let message = format!("{} is not the request of a later node", path.display());
            return Err(
                Error::invalid(message).hint("create the node with `quorate setup node --join`")
            );
        };

        let entry = NodeEntry { index, identity, exchange };
        check_new_node(path, &cluster, entry)?;
        cluster.nodes.push(entry);

        let out = path.with_extension("certificate");
        let options = SignOptions { days: options.days, out, ..SignOptions::default() };
        let signed = self.sign_checked(request, Grant::node(index), &cluster, &options)?;
        Ok((entry, Enrolled::Certificate(Box::new(signed), options.out)))
    }

    /// Adds the node of a `.requests` file to the cluster, and to the CA's last founding file.
    fn enroll_host(
        &self,
        path: &Path,
        options: EnrollOptions<'_>,
    ) -> Result<(NodeEntry, Enrolled)> {
        let host = HostRequests::read(path)?;
        // The request code covers one request, so whoever carried the file could have added a party.
        let [request @ Request { party: Party::Node { identity, exchange, joins: true }, .. }] =
            host.requests.as_slice()
        else {
            let message = format!("{} is not the request of a later node alone", path.display());
            return Err(Error::invalid(message).hint(
                "create the node with `quorate setup host --join`; sign other parties with `quorate cert sign`",
            ));
        };
        self.check_request(path, request, options.code)?;

        let _lock = self.lock_unchanged()?;
        let issued_path = self.issued_founding_file();
        let issued = FoundingFile::read_if_present(&issued_path)?;
        let recovery_key = match (options.recovery_key, &issued) {
            (Some(given), _) => recipient(given)?,
            (None, Some(issued)) => issued.recovery_key,
            (None, None) => {
                return Err(Error::usage("the CA has no founding file, and so no recovery key")
                    .hint(format_args!(
                        "if the hosts have an {}, copy one to {}; otherwise pass --recovery-key",
                        FoundingFile::ACCEPTED,
                        issued_path.display()
                    )));
            }
        };

        let mut cluster = self.cluster.clone();
        let entry_at = |index| NodeEntry { index, identity: *identity, exchange: *exchange };
        let entry = match self.cluster.nodes.iter().find(|node| **node == entry_at(node.index)) {
            // Anyone can copy a node's public keys into a request with another TLS key.
            Some(enrolled) if self.is_certified(request)? => *enrolled,
            _ => {
                let entry = entry_at(prepare_for_node(&mut cluster, options)?);
                check_new_node(path, &cluster, entry)?;
                cluster.nodes.push(entry);
                entry
            }
        };
        let mut hosts = issued.map(|issued| issued.hosts).unwrap_or_default();
        if !hosts.contains(&host) {
            hosts.push(host.clone());
        }

        let out = path.with_extension("founding");
        let certificate = path.with_extension("certificate");
        Bundle::check_output(&certificate)?;
        let enlarged = Self { layout: self.layout.clone(), cluster };
        let new_hosts = std::slice::from_ref(&host);
        let file =
            enlarged.write_founding_file(&hosts, new_hosts, recovery_key, options.days, &out)?;
        if let Some(bundle) = file.bundle(request)? {
            bundle.write(&certificate)?;
        }

        let request = Box::new(request.clone());
        Ok((entry, Enrolled::FoundingFile { request, file: Box::new(file), out, certificate }))
    }

    /// Returns whether a holder's present certificate is for this request's TLS key.
    fn is_certified(&self, request: &Request) -> Result<bool> {
        Ok(self.holders()?.iter().any(|holder| holder.present.pin == request.pin()))
    }
}

/// Returns the index of the next node, and allows a minority threshold if that node makes it one.
fn prepare_for_node(cluster: &mut ClusterFile, options: EnrollOptions<'_>) -> Result<u16> {
    let count = cluster.nodes.len().saturating_add(1);
    // Take the index after the highest, so that a removed node's index is not reused.
    let last = cluster.nodes.iter().map(|node| node.index).max().unwrap_or(0);
    let index = last.saturating_add(1);
    if usize::from(index) > MAX_NODES {
        return Err(Error::invalid(format_args!(
            "node indexes end at {MAX_NODES}, and {last} is in use"
        ))
        .hint("`quorate node replace` moves the shares of a lost node to another existing node"));
    }

    if !cluster.minority_threshold && !is_majority(cluster.threshold, count) {
        if !options.minority_threshold {
            return Err(Error::usage(format_args!(
                "{} of {count} nodes is not a majority; each key has its own committee and threshold, but the cluster's minimum threshold would allow minority keys",
                cluster.threshold
            ))
            .hint("pass --minority-threshold if this is intended"));
        }
        cluster.minority_threshold = true;
    }
    Ok(index)
}
