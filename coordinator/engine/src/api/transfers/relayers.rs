//! The calls of relayers and observers.
//!
//! An *observer* is an independent service that confirms from the chain that a transaction can
//! never pay. Both *poll* for the transfers of their wallets. A relayer may run as several
//! *instances*: the one that holds its *lease* gets the work, and the others stand by.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_coordinator_store::store::transfers::PageBounds;
use quorate_policy::document::{
    Document,
    relayer::{observer_key, relayer_key, relayers},
};
use quorate_proto::{
    convert::protocol,
    v1::{self, Failure, FailureCode},
};
use tokio::sync::OwnedSemaphorePermit;

use super::{is_printable, read_cursor, status::Audience, write_cursor};
use crate::{
    api::{Calls, LIST_BYTES, malformed},
    engine::{Poll, RelayerInstance},
};

/// The longest wait of a poll.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// The part of a call's timeout that a wait leaves for the answer.
const ANSWER_TIME: Duration = Duration::from_millis(750);
/// The longest name of an instance, in bytes.
const MAX_INSTANCE: usize = 64;
/// The most transfers on a page of work.
const WORK_PAGE: u32 = 256;

/// Returns the wallets of a relayer, or for an observer all that accept observations.
pub(super) fn served_wallets(
    document: &Document,
    name: &str,
    audience: Audience,
) -> BTreeSet<String> {
    let mut wallets = BTreeSet::new();
    for relayer in relayers(document) {
        let is_served = match audience {
            Audience::Relayer => relayer.id.as_str() == name,
            Audience::Observer => relayer.observers.is_some(),
            Audience::Client => false,
        };
        if is_served {
            wallets.extend(relayer.wallets.iter().map(ToString::to_string));
        }
    }
    wallets
}

impl Calls {
    /// Takes one of the slots that bound the number of waiting calls. Returns it with the time for
    /// which the call may wait, which is zero if no slot is free.
    pub(super) fn wait_slot(&self, wanted: Duration) -> (Option<OwnedSemaphorePermit>, Duration) {
        let Ok(slot) = self.api.watcher() else { return (None, Duration::ZERO) };
        let timeout = self.api.config().limits.call_timeout;
        let longest = MAX_WAIT.min(timeout.saturating_sub(ANSWER_TIME));
        (Some(slot), wanted.min(longest))
    }

    /// Returns the role under which the caller may poll with this name.
    fn authorise_poll(&self, document: &Document, name: &str) -> Result<Audience, Failure> {
        let refuse = |message, hint| Failure::new(FailureCode::NotAuthorised, message).hint(hint);
        let audience = if relayer_key(document, name).is_some() {
            Audience::Relayer
        } else if observer_key(document, name).is_some() {
            Audience::Observer
        } else {
            let message = "the policy has no such relayer or observer, or it is suspended";
            return Err(refuse(message, "check `id` in its configuration"));
        };

        // The work includes signed transactions, so the caller must be allowed those of this name.
        if !self.signatures.allows(Some(name)) {
            let message = "this certificate is issued to another name";
            return Err(refuse(message, "issue one with `quorate cert issue --client ID`"));
        }
        Ok(audience)
    }

    /// Returns one page of the caller's work, or tells an instance without the lease to stand by.
    pub(super) async fn poll_transfers(
        &self,
        query: v1::PollTransfersQuery,
    ) -> Result<v1::TransferWork, Failure> {
        if !is_printable(&query.instance, MAX_INSTANCE) {
            let hint = format!("use at most {MAX_INSTANCE} printable ASCII characters");
            return Err(malformed("invalid instance", &hint));
        }

        let policy = self.active_policy()?;
        let name = query.relayer.as_str();
        let audience = self.authorise_poll(policy.document(), name)?;
        let lease = if audience == Audience::Relayer && !query.instance.is_empty() {
            Some(RelayerInstance { relayer: name.to_owned(), instance: query.instance })
        } else {
            None
        };

        let (_slot, wait) = self.wait_slot(Duration::from_millis(query.wait_ms.into()));
        let poll = Poll {
            lease,
            wallets: served_wallets(policy.document(), name, audience),
            is_observer: audience == Audience::Observer,
            since: query.changed_since_ms,
            wait,
            bounds: PageBounds {
                after: read_cursor(&query.page)?,
                limit: WORK_PAGE,
                bytes: LIST_BYTES,
            },
        };

        let page = self.api.engine.queries.poll_transfers(poll).await?;
        self.check_access()?;
        let Some(page) = page else {
            return Ok(v1::TransferWork { standby: true, ..v1::TransferWork::default() });
        };
        let transfers =
            page.transfers.iter().map(|transfer| self.show_transfer(transfer, audience));
        Ok(v1::TransferWork {
            transfers: transfers.collect(),
            next_page: write_cursor(page.next),
            as_of_ms: page.as_of,
            standby: false,
        })
    }

    /// Stores a relayer's account of the chain.
    pub(super) async fn report_chain_state(
        &self,
        report: v1::SignedRelayerReport,
    ) -> Result<v1::ReportAccepted, Failure> {
        let requests = Arc::clone(&self.api.engine.requests);
        self.api.run_to_completion(async move { requests.report_chain_state(&report).await }).await
    }

    /// Ends a round of attempts in which nothing was signed, so that the relayer can choose another
    /// nonce or coin.
    pub(super) async fn waive_round(
        &self,
        request: v1::WaiveRoundRequest,
    ) -> Result<v1::TransferStatus, Failure> {
        let id = protocol::request_id("transfer_id", &request.transfer_id)?;
        let requests = Arc::clone(&self.api.engine.requests);
        self.api.run_to_completion(async move { requests.waive_round(id, request).await }).await?;
        Ok(self.transfer_status(id).await?.status)
    }

    /// Stores an observer's signed statement, and returns the status of its transfer.
    pub(super) async fn submit_observation(
        &self,
        signed: Bytes,
    ) -> Result<v1::TransferStatus, Failure> {
        let requests = Arc::clone(&self.api.engine.requests);
        let id = self.api.run_to_completion(async move { requests.observe(&signed).await }).await?;
        Ok(self.transfer_status(id).await?.status)
    }
}
