//! This node's signed word on what it reads in a request. Nothing is stored for it, and nothing is allowed by it.

use quorate_policy::intent::SignedIntent;
use quorate_policy::reading::{Lines, Reading};
use quorate_policy::transaction;
use quorate_proto::convert::wallet_keys::PackageKeys;
use quorate_proto::v1::{ReadingCall, SignedReading};

use super::Engine;
use super::announce::wallet_of;
use crate::failure::Refusal;

impl Engine {
    /// Decodes a request by this node's own policy and record of the key, and signs the lines.
    ///
    /// # Errors
    /// [`Refusal`] for a request that is by no initiator or for no wallet of that policy, or that does not decode.
    pub fn read(&self, call: &ReadingCall) -> Result<SignedReading, Refusal> {
        let signed = SignedIntent::decode(&call.signed_intent).map_err(Refusal::malformed)?;
        let intent = signed.intent();
        // Copies, so that no signature waits while a large batch is decoded.
        let (document, policy, public) = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            self.check_origin(&state, now, &signed)?;
            let public = self.record_of(&state, &signed, None, call.key.as_ref())?;
            let active = state.policies.active(&now)?;
            (active.document().clone(), *active.hash(), public)
        };
        let wallet = wallet_of(&document, intent)?;
        let decoded =
            transaction::decode(wallet.chain, &intent.raw_tx, &PackageKeys(&public), &wallet.path);
        let lines = Lines::new(&document, intent, &decoded.map_err(Refusal::malformed)?);
        let who = &self.0.who;
        let reading = Reading::new(who.index.get(), intent, policy, lines);
        Ok(SignedReading {
            text: String::from_utf8_lossy(&reading.render()).into_owned(),
            signature: who.identity.sign(&reading.digest()).to_vec().into(),
        })
    }
}
