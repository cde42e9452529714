//! Signs a trial's requests, approvals and gate answers with stand-in keys, and derives stand-in
//! addresses.

use ed25519_dalek::{Signer as _, SigningKey};

use super::TrialError;
use crate::base::credential::CredentialKey;
use crate::base::passkey::Assertion;
use crate::base::path::path_text;
use crate::chains::intent::{Intent, SignedIntent};
use crate::chains::transaction::{Scheme, Transaction, WalletKeys};
use crate::chains::types::{Address, Chain};
use crate::rules::document::stand_in::{authenticator, gate_seed, public_key, seed};
use crate::rules::document::{Gate, Voter};
use crate::rules::gate::{Answer, SignedGateAnswer, question, signed_bytes};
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

/// Returns the risk gate's signed answer about a request.
pub(super) fn gate_statement(
    gate: &Gate,
    answer: Answer,
    intent: &Intent,
    transaction: &Transaction,
) -> Result<SignedStatement, TrialError> {
    let message = signed_bytes(answer, question(intent, transaction).as_bytes());
    let signature = SigningKey::from_bytes(&gate_seed()).sign(&message);
    Ok(SignedGateAnswer::new(answer, "", signature.to_bytes()).statement(gate, intent)?)
}

/// Returns the address of the key at a path.
pub(super) fn address_at(keys: &dyn WalletKeys, chain: Chain, path: &[u32]) -> Option<Address> {
    chain.implementation().address_of(chain, keys.scheme()?, &keys.public_key_at(path)?).ok()
}

/// The public keys of a wallet or a recipient: stand-ins, except for at most one address.
pub(super) struct StandInKeys {
    pub(super) chain: Chain,
    pub(super) name: String,
    pub(super) real: Option<RealKey>,
}

/// The public key of the address that a raw transaction names as its sender.
pub(super) struct RealKey {
    path: Vec<u32>,
    scheme: Option<Scheme>,
    bytes: Vec<u8>,
}

impl RealKey {
    pub(super) fn parse(text: &str, path: Vec<u32>) -> Result<Self, TrialError> {
        let (scheme, digits) = match text.split_once(':') {
            Some((name, digits)) => {
                (Some(Scheme::parse(name).ok_or(TrialError::PublicKey)?), digits)
            }
            None => (None, text),
        };
        Ok(Self { path, scheme, bytes: hex::decode(digits).map_err(|_| TrialError::PublicKey)? })
    }
}

impl WalletKeys for StandInKeys {
    fn scheme(&self) -> Option<Scheme> {
        let stated = self.real.as_ref().and_then(|key| key.scheme);
        stated.or_else(|| self.chain.implementation().info().schemes.first().copied())
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        if let Some(key) = &self.real
            && key.path == path
        {
            return Some(key.bytes.clone());
        }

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
