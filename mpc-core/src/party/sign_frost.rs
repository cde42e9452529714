//! Ed25519 and BIP 340 signatures.

use std::collections::BTreeMap;

use super::active::ActiveKey;
use super::{Party, PartyError, RecordStore, SignError, rng};
use crate::codec::Writer;
use crate::frost::{self, Package, Signature, SigningRequest, Tweak, wire};
use crate::id::{Attempt, NodeId, RequestId};
use crate::{Misuse, Transport};

/// Nonces never outlive one call, so there are no boots to tell apart.
const BOOT_ID: [u8; 16] = [0; 16];

/// # Lower-level signing: Ed25519 and BIP 340
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Signs with an Ed25519 or BIP 340 key, or with its child at the request's path. All `signers`
    /// call this; they are at least as many as the threshold. Each gets the verified signature.
    ///
    /// Prefer [`Self::sign_item`], unless no item can hold the message, as for a Taproot sighash.
    ///
    /// The first call of a `Party` writes one record, and later calls write nothing.
    ///
    /// # Errors
    /// [`crate::Error::Aborted`] names a signer that cheated. After an error a peer may still have
    /// the signature: see [`Self::sign_tracked`].
    ///
    /// # Examples
    /// ```no_run
    /// # use quorate_core::io::{FileStore, UnixTransport};
    /// use quorate_core::frost::{SigningRequest, Tweak};
    /// use quorate_core::id::Purpose;
    ///
    /// # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>, signers: &[quorate_core::id::NodeId]) -> Result<(), Box<dyn std::error::Error>> {
    /// let request = SigningRequest::new(Purpose::Ed25519, b"hello".to_vec(), Tweak::None)?;
    /// let signature = party.sign("wallet", signers, &request).await?;
    /// # Ok(()) }
    /// ```
    pub async fn sign(
        &mut self,
        name: &str,
        signers: &[NodeId],
        request: &SigningRequest,
    ) -> Result<Signature, PartyError> {
        self.try_sign(name, signers, request, &mut false).await
    }

    /// As [`Self::sign`], but an error also says whether a peer may have the signature.
    ///
    /// # Errors
    /// Those of [`Self::sign`], as [`SignError::cause`].
    pub async fn sign_tracked(
        &mut self,
        name: &str,
        signers: &[NodeId],
        request: &SigningRequest,
    ) -> Result<Signature, SignError> {
        let mut share_released = false;
        let result = self.try_sign(name, signers, request, &mut share_released).await;
        result.map_err(|cause| SignError { cause, share_released })
    }

    async fn try_sign(
        &mut self,
        name: &str,
        signers: &[NodeId],
        request: &SigningRequest,
        share_released: &mut bool,
    ) -> Result<Signature, PartyError> {
        let check = |_: &Self, key: &ActiveKey| Ok(request.check_purpose(&key.public)?);
        // No spend record refuses a second use of a session, and its id determines the nonces if
        // the generator repeats. Three responses with the same nonces reveal the share.
        let counter = self.counter().await?.take();
        let call = ("sign", &arguments(request)[..], counter);
        let (key, agreement) = self.agree_to_sign(name, signers, call, check).await?;
        let public = &key.public;
        let roster = &key.roster;
        let secrets = self.records.cached_secrets(name, &key, &self.me).await?;
        let share = &secrets.share;
        if signers.iter().any(|node| roster.get(node).is_none()) {
            return Err(Misuse::InvalidSigners("a signer holds no share of the key").into());
        }

        let (nonces, commitment) = frost::commit_for_session(share, agreement.session, &mut rng())?;
        let own = wire::seal_commitment(&self.identity, public, &BOOT_ID, &commitment);
        let round = self.link.exchange(&agreement, roster, own, self.timeout_ms);
        let mut commitments = BTreeMap::from([(share.index(), commitment)]);
        // The first envelope of a round is this node's own.
        for bytes in round.await?.iter().skip(1) {
            let published = wire::open_commitment(roster, public, bytes)?;
            commitments.insert(published.index, published.commitment);
        }

        let package = Package::new(public, commitments, request)?;
        let id = RequestId::from_bytes(*agreement.session.as_bytes());
        let response = frost::sign(nonces, share, &package)?;
        let own = wire::seal_share(&self.identity, &package, id, Attempt(0), &response)?;
        *share_released = true;
        let round = self.link.exchange(&agreement, roster, own, self.timeout_ms);
        let envelopes = round.await?;
        self.link.flush().await?;

        let mut responses = BTreeMap::from([(share.index(), response)]);
        for bytes in envelopes.iter().skip(1) {
            let (index, response) = wire::open_share(roster, &package, id, Attempt(0), bytes)?;
            responses.insert(index, response);
        }
        Ok(self.finish(frost::aggregate(&package, &responses)?))
    }
}

fn arguments(request: &SigningRequest) -> Vec<u8> {
    let mut out = Writer::default();
    out.var(request.path().to_string().as_bytes());
    match request.tweak() {
        Tweak::None => out.u8(0),
        Tweak::PlainBip340 => out.u8(1),
        Tweak::TaprootKeyPath { merkle_root: None } => out.u8(2),
        Tweak::TaprootKeyPath { merkle_root: Some(root) } => out.u8(3).bytes(&root),
    };
    out.bytes(request.message());
    out.finish()
}
