//! Stand-ins for the keys of a policy, with which a trial signs as any person or machine.
//!
//! A stand-in is derived from its owner's name, so it is no secret. A document with stand-ins has
//! no text, and nodes install only texts.

#![cfg_attr(not(feature = "ethereum"), expect(dead_code, reason = "trials need that feature"))]

use std::collections::BTreeSet;

use ed25519_dalek::SigningKey;

use super::Document;
use super::relayer::{Relayer, relayer_of};
use crate::base::credential::CredentialKey;
use crate::base::digest::sha256;
use crate::base::id::{MachineId, WalletId};
use crate::base::passkey::SoftwareAuthenticator;
use crate::rules::statement::MACHINE_CREDENTIAL;

/// Derives the secret of a stand-in from the names that identify it.
pub(crate) fn seed(names: &[&str]) -> [u8; 32] {
    sha256(format!("quorate stand-in {}", names.join(" ")).as_bytes())
}

/// Derives the secret of the risk gate's stand-in.
pub(crate) fn gate_seed() -> [u8; 32] {
    seed(&["gate"])
}

/// Returns the stand-in for a passkey.
pub(crate) fn authenticator(seed: &[u8; 32]) -> Option<SoftwareAuthenticator> {
    SoftwareAuthenticator::new(seed, "trial.example", "https://trial.example").ok()
}

/// Returns the public half of the stand-in for an Ed25519 or SSH key.
pub(crate) fn public_key(seed: &[u8; 32]) -> [u8; 32] {
    SigningKey::from_bytes(seed).verifying_key().to_bytes()
}

impl Document {
    /// Returns a copy in which each person, machine and risk gate has stand-in keys, and each wallet
    /// has a relayer. A passkey stays a passkey, because groups and rules may refuse it.
    pub(crate) fn with_stand_ins(&self) -> Self {
        let mut document = self.clone();
        for person in document.people.values_mut() {
            for (credential, key) in &mut person.credentials {
                let seed = seed(&[person.id.as_str(), credential.as_str()]);
                *key = match key.passkey().zip(authenticator(&seed)) {
                    Some((real, stand_in)) => {
                        let passkey = stand_in.passkey().clone().with_synced(real.is_synced());
                        CredentialKey::from(&passkey)
                    }
                    None => CredentialKey::Ed25519(public_key(&seed)),
                };
            }
        }
        for machine in document.machines.values_mut() {
            machine.key = public_key(&seed(&[machine.id.as_str(), MACHINE_CREDENTIAL]));
        }
        if let Some(gate) = &mut document.gate {
            gate.key = public_key(&gate_seed());
        }

        let unserved = self.wallets.keys().filter(|id| relayer_of(self, id.as_str()).is_none());
        let mut wallets: BTreeSet<WalletId> = unserved.cloned().collect();
        if let Ok(id) = MachineId::parse("stand-in-relayer") {
            let relayers = &mut document.transfer_settings.relayers;
            let relayer = relayers.entry(id.clone()).or_insert_with(|| Relayer {
                id,
                key: public_key(&seed(&["relayer"])),
                wallets: BTreeSet::new(),
                retry_approvals: Vec::new(),
                observers: None,
                cancellations: None,
            });
            relayer.wallets.append(&mut wallets);
        }
        document
    }
}
