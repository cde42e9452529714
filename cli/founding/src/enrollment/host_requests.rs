//! The `.requests` file: the requests and policy fragments of all parties on one host.

use std::{collections::BTreeSet, path::Path};

use quorate_policy::credential::CredentialKey;
use toml_edit::Array;

use super::{CHANGED_HINT, Party, PolicyFragment, Request, has_format, is_file_of, read_text};
use crate::{Error, Result};

const FORMAT: &str = "quorate-requests-1";

/// The public files of one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostRequests {
    /// At least one. The first gives the host its name.
    pub requests: Vec<Request>,
    /// Each belongs to another of the requests.
    pub fragments: Vec<PolicyFragment>,
}

impl HostRequests {
    /// The maximum number of parties on one host.
    pub const MAX_PARTIES: usize = 64;

    /// Returns whether a file claims to be a `.requests` file.
    #[must_use]
    pub fn is_at(path: &Path) -> bool {
        is_file_of(path, FORMAT)
    }

    /// Reads and verifies a `.requests` file, or a request file as a host with one party.
    pub fn read(path: &Path) -> Result<Self> {
        Self::parse(path, &read_text(path)?)
    }

    /// Like [`Self::read`], for a text. `path` names it in errors.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self> {
        if !has_format(text, FORMAT) {
            return Ok(Self { requests: vec![Request::parse(path, text)?], fragments: Vec::new() });
        }
        let (requests, fragments) = super::parse(path, text, |tables| {
            let requests = tables.read_key_or("", "requests", Vec::<String>::new());
            let fragments = tables.read_key_or("", "fragments", Vec::<String>::new());
            Some((requests?, fragments?))
        })?;
        let invalid = |what: String| {
            Error::invalid(format_args!("{} has {what}", path.display())).hint(CHANGED_HINT)
        };
        if !(1..=Self::MAX_PARTIES).contains(&requests.len()) {
            return Err(invalid(format!("no request, or more than {}", Self::MAX_PARTIES)));
        }

        let requests = requests.iter().map(|text| Request::parse(path, text));
        let fragments = fragments.iter().map(|text| PolicyFragment::parse(path, text));
        let host = Self {
            requests: requests.collect::<Result<_, _>>()?,
            fragments: fragments.collect::<Result<_, _>>()?,
        };

        let mut names = BTreeSet::new();
        for request in &host.requests {
            let first = host.requests.first().unwrap_or(request);
            request.check_cluster(path, &first.cluster_id)?;
            if !names.insert(request.name.as_str()) {
                return Err(invalid(format!("two parties named {}", request.name)));
            }
        }
        let services = host.requests.iter().filter_map(|request| host.fragment_of(request));
        if services.count() != host.fragments.len() {
            return Err(invalid("a policy fragment without a request of its own".to_owned()));
        }
        Ok(host)
    }

    /// The host's name, which is that of its first party.
    #[must_use]
    pub fn name(&self) -> &str {
        self.requests.first().map_or("", |request| request.name.as_str())
    }

    /// Returns whether the host joined after the founding. Such a host lists only its node.
    pub(crate) fn is_joining(&self) -> bool {
        matches!(self.requests[..], [Request { party: Party::Node { joins: true, .. }, .. }])
    }

    /// Returns the fragment of a request. A backend's request that has one is a relayer's.
    #[must_use]
    pub fn fragment_of(&self, request: &Request) -> Option<&PolicyFragment> {
        self.fragments.iter().find(|PolicyFragment { cluster_id, service, .. }| {
            *cluster_id == request.cluster_id
                && service.id.as_str() == request.name.as_str()
                && request.party == Party::Backend(CredentialKey::Ed25519(service.key))
        })
    }

    /// Writes the file, replacing only an earlier `.requests` file.
    pub fn write(&self, path: &Path) -> Result<()> {
        super::write(path, FORMAT, &self.render())
    }

    /// Returns the text of the file.
    #[must_use]
    pub fn render(&self) -> String {
        let requests = Array::from_iter(self.requests.iter().map(Request::render));
        let fragments = Array::from_iter(self.fragments.iter().map(PolicyFragment::render));
        format!(
            "# The Quorate requests of one host. It contains no secrets. Do not edit it.\n\
             format = \"{FORMAT}\"\nrequests = {requests}\nfragments = {fragments}\n"
        )
    }
}
