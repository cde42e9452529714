//! The policy fragment: the public keys of a relayer, observer, watcher or sweeper.
//!
//! It comes from the service's host, so it holds no rule, wallet or limit. Those are written on a
//! governor's machine, from the policy.

use std::path::Path;

use clap::ValueEnum;
use quorate_host::settings::Reader;
use quorate_policy::{
    chain::Chain,
    credential::CredentialKey,
    id::{ClusterId, MachineId},
};
use toml_edit::Array;

use super::{field, has_format, read_text};
use crate::{disk, fail::Fail};

const FORMAT: &str = "quorate-fragment-1";

/// A service that `quorate relayer init` sets up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum ServiceRole {
    /// Builds and broadcasts approved transfers, and sends gas to deposit addresses
    #[default]
    Relayer,
    /// Confirms from its own RPC endpoints that a signed transfer is unpaid
    Observer,
    /// Reports deposits and unsigned outflows, and keeps the books
    Watcher,
    /// Moves funds from deposit addresses to their wallet's main address
    Sweeper,
}

impl ServiceRole {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Relayer => "relayer",
            Self::Observer => "observer",
            Self::Watcher => "watcher",
            Self::Sweeper => "sweeper",
        }
    }

    /// Returns the subcommand of `quorate` that runs the service.
    pub(crate) const fn command(self) -> [&'static str; 2] {
        match self {
            Self::Relayer => ["relayer", "run"],
            Self::Observer => ["relayer", "observe"],
            Self::Watcher => ["watcher", "run"],
            Self::Sweeper => ["relayer", "sweep"],
        }
    }

    /// Returns the name of the configuration file in the service's directory.
    pub(crate) fn config_file(self) -> String {
        format!("{}.toml", self.as_str())
    }
}

/// A name and an Ed25519 public key for the policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServiceKey {
    pub(crate) id: MachineId,
    pub(crate) key: [u8; 32],
}

impl ServiceKey {
    pub(crate) fn check_code(&self) -> String {
        CredentialKey::Ed25519(self.key).check_code()
    }

    fn render(&self, prefix: &str) -> String {
        format!("{prefix}id = \"{}\"\n{prefix}key = \"{}\"\n", self.id, hex::encode(self.key))
    }

    fn read(reader: &mut Reader<'_>, prefix: &str) -> Option<Self> {
        let id = field(reader, &format!("{prefix}id"), MachineId::parse);
        let key = field(reader, &format!("{prefix}key"), super::parse_grouped);
        Some(Self { id: id?, key: key? })
    }
}

/// The contents of a fragment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PolicyFragment {
    pub(crate) cluster_id: ClusterId,
    pub(crate) role: ServiceRole,
    pub(crate) service: ServiceKey,
    /// The chains for which a relayer or an observer has endpoints.
    pub(crate) chains: Vec<Chain>,
    /// The machine with which a relayer sends gas.
    pub(crate) top_up: Option<ServiceKey>,
}

impl PolicyFragment {
    /// The name of the file in the service's directory.
    pub(crate) const FILE: &str = "policy-fragment.toml";

    pub(crate) fn read(path: &Path) -> Result<Self, Fail> {
        Self::parse(path, &zeroize::Zeroizing::new(read_text(path)?))
    }

    /// Parses a fragment. `path` names it in errors.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, Fail> {
        if !has_format(text, FORMAT) {
            return Err(Fail::invalid(format_args!("{} is not a policy fragment", path.display()))
                .hint(format_args!("pass the {} that `quorate relayer init` wrote", Self::FILE)));
        }
        super::parse(path, text, |reader| {
            let cluster_id = field(reader, "cluster_id", ClusterId::parse);
            let service = ServiceKey::read(reader, "");
            let role = field(reader, "role", |text| ServiceRole::from_str(text, false))?;
            let (chains, top_up) = match role {
                ServiceRole::Relayer => {
                    let top_up = ServiceKey::read(reader, "top_up_");
                    (read_chains(reader)?, Some(top_up?))
                }
                ServiceRole::Observer => (read_chains(reader)?, None),
                ServiceRole::Watcher | ServiceRole::Sweeper => (Vec::new(), None),
            };
            Some(Self { cluster_id: cluster_id?, role, service: service?, chains, top_up })
        })
    }

    pub(crate) fn write(&self, path: &Path) -> Result<(), Fail> {
        disk::write_new(path, self.render().as_bytes())
    }

    pub(crate) fn render(&self) -> String {
        let mut text = format!(
            "# A Quorate policy fragment, for `quorate relayer add`. It contains no secrets.\n\
             format = \"{FORMAT}\"\ncluster_id = \"{}\"\nrole = \"{}\"\n{}",
            self.cluster_id,
            self.role.as_str(),
            self.service.render("")
        );
        if let Some(top_up) = &self.top_up {
            text.push_str(&top_up.render("top_up_"));
        }
        if matches!(self.role, ServiceRole::Relayer | ServiceRole::Observer) {
            let chains = Array::from_iter(self.chains.iter().map(ToString::to_string));
            text.push_str(&format!("chains = {chains}\n"));
        }
        text
    }

    /// Returns the keys that the policy must name.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &ServiceKey> {
        [&self.service].into_iter().chain(&self.top_up)
    }
}

fn read_chains(reader: &mut Reader<'_>) -> Option<Vec<Chain>> {
    let chains: Result<_, _> =
        reader.texts("", "chains")?.iter().map(|it| Chain::parse(it)).collect();
    chains.map_err(|error| reader.complain("", "chains", format!("chains: {error}"))).ok()
}
