//! Compares a first policy with the governors of the cluster file. The parties agreed on that file
//! by its fingerprint, which does not cover the policy's draft.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::cluster::ClusterFile;
use crate::base::credential::CredentialKey;
use crate::rules::document::Document;

/// A difference between a first policy and the governors of the cluster file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GovernorMismatch {
    /// A governor has a key that the cluster file does not give them.
    #[error(
        "credential {credential} of first governor {governor} is not their key in the cluster file"
    )]
    OtherKey {
        /// The governor.
        governor: String,
        /// The credential's name in the policy.
        credential: String,
    },
    /// A governor's key belongs to somebody else.
    #[error("{holder} has the key of first governor {governor}")]
    KeyReused {
        /// The governor.
        governor: String,
        /// The person, machine or service that has the key.
        holder: String,
    },
    /// A machine or another service has a governor's name.
    #[error("{0} is a first governor in the cluster file, but a machine or service in this policy")]
    NameReused(String),
    /// A governor has a passkey beside their key. A passkey needs the console, so it cannot be in
    /// the cluster file of a new cluster.
    #[error(
        "first governor {governor} has the passkey {credential}, which the cluster file does not name; whoever holds it votes as {governor}, so sign only after {governor} has confirmed its check code"
    )]
    AddedPasskey {
        /// The governor.
        governor: String,
        /// The passkey's name in the policy.
        credential: String,
    },
    /// A governor is absent from the policy or from its loosening quorum.
    #[error("first governor {0} cannot sign a loosening of this policy; confirm that with them")]
    LeftOut(String),
    /// A person outside the cluster file counts in a governance quorum.
    #[error(
        "{0} is not a first governor, but counts in a governance quorum; confirm who that is with the other governors"
    )]
    Outsider(String),
}

impl GovernorMismatch {
    /// Returns whether nobody should sign the policy. The other cases may be intended.
    #[must_use]
    pub const fn is_substitution(&self) -> bool {
        matches!(self, Self::OtherKey { .. } | Self::KeyReused { .. } | Self::NameReused(_))
    }
}

/// Lists the differences between a first policy and the governors of its cluster file.
#[must_use]
pub fn governor_mismatches(document: &Document, cluster: &ClusterFile) -> Vec<GovernorMismatch> {
    let mut agreed: BTreeMap<&str, Vec<&CredentialKey>> = BTreeMap::new();
    let mut owners = BTreeMap::new();
    for governor in &cluster.genesis.governors {
        agreed.entry(governor.person.as_str()).or_default().push(&governor.key);
        owners.insert(governor.key.material(), governor.person.as_str());
    }
    let reused = |holder: &str, key: &CredentialKey| {
        let governor = owners.get(&key.material()).filter(|governor| **governor != holder)?;
        Some(GovernorMismatch::KeyReused { governor: (*governor).into(), holder: holder.into() })
    };

    let mut found = Vec::new();
    let machines = document.machines().values().map(|machine| (machine.id.as_str(), machine.key));
    for (name, key) in machines.chain(document.service_keys()) {
        found.extend(agreed.contains_key(name).then(|| GovernorMismatch::NameReused(name.into())));
        found.extend(reused(name, &CredentialKey::Ed25519(key)));
    }

    for (name, person) in document.people() {
        found.extend(person.credentials.values().filter_map(|key| reused(name.as_str(), key)));
        let Some(own) = agreed.get(name.as_str()) else {
            continue;
        };
        let keeps_own = own.iter().all(|own| person.credentials.values().any(|key| key == *own));
        for (id, key) in person.credentials.iter().filter(|(_, key)| !own.contains(key)) {
            let governor = name.to_string();
            let credential = id.to_string();
            found.push(match keeps_own && key.passkey().is_some() {
                true => GovernorMismatch::AddedPasskey { governor, credential },
                false => GovernorMismatch::OtherKey { governor, credential },
            });
        }
    }

    let authority = document.authority();
    let looseners = authority
        .loosen
        .quorum
        .iter()
        .flat_map(|requirement| document.people_of(&requirement.group));
    let looseners: BTreeSet<String> = looseners.map(|person| person.to_string()).collect();
    let left_out = agreed.keys().filter(|name| !looseners.contains(**name));
    found.extend(left_out.map(|name| GovernorMismatch::LeftOut((*name).into())));
    let voters =
        BTreeSet::from_iter(authority.quorum_groups().flat_map(|group| document.people_of(group)));
    let outsiders = voters.iter().filter(|name| !agreed.contains_key(name.as_str()));
    found.extend(outsiders.map(|name| GovernorMismatch::Outsider(name.to_string())));
    found
}
