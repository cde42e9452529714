//! The policy fragment: the public keys of a relayer, observer, watcher or sweeper.
//!
//! It comes from the service's host, so it holds no rule, wallet or limit. Those are written on a
//! governor's machine, from the policy.

use std::path::Path;

use clap::ValueEnum;
use quorate_host::settings::Tables;
use quorate_policy::{
    chain::Chain,
    credential::CredentialKey,
    id::{ClusterId, MachineId},
};
use toml_edit::Array;

use super::{field, has_format, read_text};
use crate::{Error, Result, disk};

const FORMAT: &str = "quorate-fragment-1";

/// A service that `quorate relayer init` sets up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ServiceRole {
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
    /// The role as flags and files name it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Relayer => "relayer",
            Self::Observer => "observer",
            Self::Watcher => "watcher",
            Self::Sweeper => "sweeper",
        }
    }

    /// Returns the subcommand of `quorate` that runs the service.
    #[must_use]
    pub const fn command(self) -> [&'static str; 2] {
        match self {
            Self::Relayer => ["relayer", "run"],
            Self::Observer => ["relayer", "observe"],
            Self::Watcher => ["watcher", "run"],
            Self::Sweeper => ["relayer", "sweep"],
        }
    }

    /// Returns the name of the configuration file in the service's directory.
    #[must_use]
    pub fn config_file(self) -> String {
        format!("{}.toml", self.as_str())
    }
}

/// A name and an Ed25519 public key for the policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceKey {
    /// The name in the policy.
    pub id: MachineId,
    /// The public key.
    pub key: [u8; 32],
}

impl ServiceKey {
    /// The code that a governor compares with the key's owner.
    #[must_use]
    pub fn check_code(&self) -> String {
        CredentialKey::Ed25519(self.key).check_code()
    }

    fn render(&self, prefix: &str) -> String {
        format!("{prefix}id = \"{}\"\n{prefix}key = \"{}\"\n", self.id, hex::encode(self.key))
    }

    fn read(tables: &mut Tables<'_>, prefix: &str) -> Option<Self> {
        let id = field(tables, &format!("{prefix}id"), MachineId::parse);
        let key = field(tables, &format!("{prefix}key"), super::parse_grouped);
        Some(Self { id: id?, key: key? })
    }
}

/// The contents of a fragment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyFragment {
    /// The cluster that the service is for.
    pub cluster_id: ClusterId,
    /// What the service does.
    pub role: ServiceRole,
    /// The key with which it signs.
    pub service: ServiceKey,
    /// The chains for which a relayer or an observer has endpoints.
    pub chains: Vec<Chain>,
    /// The machine with which a relayer sends gas.
    pub top_up: Option<ServiceKey>,
}

impl PolicyFragment {
    /// The name of the file in the service's directory.
    pub const FILE: &str = "policy-fragment.toml";

    /// Reads a fragment file.
    pub fn read(path: &Path) -> Result<Self> {
        Self::parse(path, &zeroize::Zeroizing::new(read_text(path)?))
    }

    /// Parses a fragment. `path` names it in errors.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self> {
        if !has_format(text, FORMAT) {
            return Err(Error::invalid(format_args!(
                "{} is not a policy fragment",
                path.display()
            ))
            .hint(format_args!("pass the {} that `quorate relayer init` wrote", Self::FILE)));
        }
        super::parse(path, text, |tables| {
            let cluster_id = field(tables, "cluster_id", ClusterId::parse);
            let service = ServiceKey::read(tables, "");
            let role = field(tables, "role", |text| ServiceRole::from_str(text, false))?;
            let (chains, top_up) = match role {
                ServiceRole::Relayer => {
                    let top_up = ServiceKey::read(tables, "top_up_");
                    (read_chains(tables)?, Some(top_up?))
                }
                ServiceRole::Observer => (read_chains(tables)?, None),
                ServiceRole::Watcher | ServiceRole::Sweeper => (Vec::new(), None),
            };
            Some(Self { cluster_id: cluster_id?, role, service: service?, chains, top_up })
        })
    }

    /// Writes a new fragment file.
    pub fn write(&self, path: &Path) -> Result<()> {
        Ok(disk::write_new(path, self.render().as_bytes())?)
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
    pub fn keys(&self) -> impl Iterator<Item = &ServiceKey> {
        [&self.service].into_iter().chain(&self.top_up)
    }
}

fn read_chains(tables: &mut Tables<'_>) -> Option<Vec<Chain>> {
    let chains: Vec<String> = tables.read_key_or("", "chains", Vec::new())?;
    tables.check(
        "",
        "chains",
        chains.iter().map(|name| Chain::parse(name)).collect::<Result<_, _>>(),
    )
}
