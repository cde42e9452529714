//! Declining a peer's call. A decline ends only the handshake whose nonce it names.

use std::collections::BTreeSet;

use super::frame::{Frame, Hello};
use super::records::is_valid_name;
use super::{Party, PartyError, RecordStore};
use crate::id::NodeId;
use crate::{Error, Transport};

/// # Declining calls
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Declines the peer's latest call on a key, and waits for one if there is none. That call
    /// fails at once with [`PartyError::Declined`]. The application defines the `reason` codes.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if the peer makes no call on this key.
    pub async fn decline(
        &mut self,
        name: &str,
        peer: NodeId,
        reason: u16,
    ) -> Result<(), PartyError> {
        if !is_valid_name(name) {
            return Err(PartyError::InvalidName);
        }
        let peers = BTreeSet::from([peer]);
        let deadline_ms = self.deadline_ms();
        loop {
            // The hello of an abandoned call may be queued before the current one.
            self.link.drain(&peers).await?;
            if let Some(hello) = self.link.hello(&peer).filter(|hello| hello.name == name) {
                let frame = Frame::Decline(hello.nonce, reason);
                self.link.retire_hello(&peer);
                self.link.send(peer, &frame).await?;
                return self.link.flush().await;
            }
            if self.link.now_ms() >= deadline_ms {
                return Err(Error::TimedOut { missing: peers }.into());
            }
            self.link.poll(&peers, deadline_ms).await?;
        }
    }

    /// Ends both calls at once with [`PartyError::OperationMismatch`] when a participant has called
    /// another method or passed other arguments. Set this at a server. By default both wait until
    /// the timeout, because one may give up its call and join the other's.
    #[must_use]
    pub const fn declining_mismatches(mut self) -> Self {
        self.declines_mismatches = true;
        self
    }

    /// Sends this node's hello, and reports a mismatch if it declines those. The peer's hello may
    /// be stale, so this node's call ends only with the answer.
    pub(super) async fn send_hello(&mut self, peer: NodeId, own: &Hello) -> Result<(), PartyError> {
        self.link.send(peer, &Frame::Hello(own.clone())).await?;
        if self.declines_mismatches {
            self.report_mismatch(peer, own).await?;
        }
        Ok(())
    }

    pub(super) async fn report_mismatch(
        &mut self,
        peer: NodeId,
        own: &Hello,
    ) -> Result<(), PartyError> {
        // A peer that is behind plans its operation again once it has caught up.
        let differs = |hello: &&Hello| {
            hello.operation != own.operation
                && (hello.name != own.name || hello.sharing == own.sharing)
        };
        match self.link.hello(&peer).filter(differs).map(|hello| hello.nonce) {
            Some(nonce) => self.link.send(peer, &Frame::Mismatch(nonce)).await,
            None => Ok(()),
        }
    }
}
