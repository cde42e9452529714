//! Signs a trial's transfers and approvals with stand-in keys, and derives stand-in addresses.

use ed25519_dalek::SigningKey;

use super::TrialError;
use crate::base::credential::CredentialKey;
use crate::base::passkey::Assertion;
use crate::base::path::path_text;
use crate::chains::intent::{Intent, SignedIntent};
use crate::chains::transaction::{Scheme, WalletKeys};
use crate::chains::types::{Address, Chain};
use crate::rules::document::Voter;
use crate::rules::document::stand_in::{authenticator, public_key, seed};
use crate::rules::statement::{MACHINE_CREDENTIAL, SignedStatement, Statement, signed_hash};
use crate::rules::transfers::initiation::{authorize, transfer_challenge};

/// The stand-in for one credential of a person or machine.
pub(super) struct StandInSigner<'d> {
    pub(super) credential: &'d str,
    seed: [u8; 32],
    is_passkey: bool,
}

impl<'d> StandInSigner<'d> {
    /// Chooses, among the `usable` credentials, the one that the most groups accept: a key before
    /// a passkey, and a device-bound passkey before a synced one.
    pub(super) fn of(voter: Voter<'d>, usable: impl Fn(&CredentialKey) -> bool) -> Option<Self> {
        let (credential, is_passkey) = match voter {
            Voter::Machine(_) => (MACHINE_CREDENTIAL, false),
            Voter::Person(person) => {
                let credentials = person.credentials.iter().filter(|(_, key)| usable(key));
                let (id, key) =
                    credentials.min_by_key(|(_, key)| key.passkey().map(|it| it.is_synced()))?;
                (id.as_str(), key.passkey().is_some())
            }
        };
        Some(Self { credential, seed: seed(&[voter.id().as_str(), credential]), is_passkey })
    }

    pub(super) fn sign_intent(&self, intent: Intent) -> Result<SignedIntent, TrialError> {
        intent.check()?;
        if !self.is_passkey {
            return Ok(SignedIntent::sign(intent, &SigningKey::from_bytes(&self.seed))?);
        }
        let assertion = self.assert(&transfer_challenge(&intent))?;
        authorize(intent, &assertion).ok_or(TrialError::StandIn)
    }

    pub(super) fn sign(&self, statement: &Statement) -> Result<SignedStatement, TrialError> {
        if !self.is_passkey {
            return Ok(SignedStatement::sign(statement, &SigningKey::from_bytes(&self.seed))?);
        }
        let body = statement.render();
        let assertion = self.assert(&signed_hash(&body))?;
        Ok(SignedStatement::with_assertion(body, &assertion)?)
    }

    fn assert(&self, challenge: &[u8; 32]) -> Result<Assertion, TrialError> {
        let assertion = authenticator(&self.seed).and_then(|it| it.assert(challenge, 0).ok());
        assertion.ok_or(TrialError::StandIn)
    }
}

/// The public keys of a wallet or a recipient that has no real ones.
pub(super) struct StandInKeys {
    pub(super) chain: Chain,
    pub(super) name: String,
}

impl StandInKeys {
    pub(super) fn address(&self) -> Option<Address> {
        let key = self.public_key_at(&[])?;
        self.chain.implementation().address_of(self.chain, self.scheme()?, &key).ok()
    }
}

impl WalletKeys for StandInKeys {
    fn scheme(&self) -> Option<Scheme> {
        self.chain.implementation().info().schemes.first().copied()
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        let scheme = self.scheme()?;
        let candidate = |number: u8| {
            let seed = seed(&[&self.name, &path_text(path), &number.to_string()]);
            match scheme {
                Scheme::Ed25519 => public_key(&seed).to_vec(),
                _ => [[2].as_slice(), seed.as_slice()].concat(),
            }
        };

        // Every second number is the x coordinate of a secp256k1 point.
        let family = self.chain.implementation();
        (0..=u8::MAX).map(candidate).find(|key| family.address_of(self.chain, scheme, key).is_ok())
    }
}
