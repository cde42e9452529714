//! The *governance stage*, in which a restored or joining node catches up with the cluster's
//! policy.
//!
//! **The node acts on no policy until its peers or its operator vouch for one**, because the
//! coordinator could show it an outdated history. Until then its `book`, the set of accepted
//! governance records, is *provisional*.
//!
//! Records that the node accepts in this stage are stored under keys of their own. Once the stage
//! has ended, those rows are ignored, and the records that were confirmed have ordinary rows.

use std::sync::Arc;

use quorate_clock::Now;
use quorate_policy::cluster::ClusterFile;
use quorate_policy::digest::{self, Tag};
use quorate_policy::records::{RecordId, RecordSet};
use quorate_proto::v1::FailureCode;

use super::Governance;
use crate::refusal::NodeRefusal;
use crate::rows::{Change, Row};

const PROVISIONAL: &[u8] = b"provisional";

/// The durable state of the stage.
#[derive(Debug)]
pub(super) struct CatchingUp {
    /// The records from before the stage.
    base: Arc<RecordSet>,
    /// A policy version that the confirmed history must contain.
    anchor: Option<RecordId>,
    /// Set if the node's disk was reverted. Only its operator can then end the stage.
    is_reverted: bool,
}

/// Gives the row of a governance record a provisional key.
pub(super) fn provisional_row(row: Change) -> Change {
    let Change::Append { table, body, .. } = row else { return row };
    let key = [PROVISIONAL, &digest::hash(Tag::RECORD, &[&body])].concat();
    Change::Append { table, key, body }
}

pub(super) fn is_provisional(row: &Row) -> bool {
    row.key.strip_prefix(PROVISIONAL).is_some_and(|hash| hash.len() == 32)
}

impl Governance {
    /// Makes the present records the base, and continues with the provisional book.
    pub(crate) fn begin_catch_up(
        &mut self,
        provisional: RecordSet,
        anchor: Option<RecordId>,
        is_reverted: bool,
    ) {
        let base = core::mem::replace(&mut self.book, Arc::new(provisional));
        self.catching_up = Some(CatchingUp { base, anchor, is_reverted });
    }

    /// Ends the stage, once the confirmed records are durable and applied.
    pub fn end_catch_up(&mut self) {
        self.catching_up = None;
        self.unwritten.clear();
    }

    /// The records from before the stage; `None` unless the node is in it.
    pub fn base(&self) -> Option<&Arc<RecordSet>> {
        self.catching_up.as_ref().map(|stage| &stage.base)
    }

    /// The policy version that was named when this joining node was created.
    pub fn anchor(&self) -> Option<RecordId> {
        self.catching_up.as_ref()?.anchor
    }

    /// Returns whether the node is in this stage because its disk was reverted.
    pub fn is_reverted(&self) -> bool {
        self.catching_up.as_ref().is_some_and(|stage| stage.is_reverted)
    }

    /// The digest of the records that this node attests. It attests none in this stage.
    pub fn attested_digest(&self, cluster: &ClusterFile, now: Option<Now>) -> [u8; 32] {
        if self.catching_up.is_some() {
            RecordSet::new(cluster.clone()).summary()
        } else {
            self.digest(now)
        }
    }

    /// Refuses while the node is in this stage.
    pub fn check_caught_up(&self) -> Result<(), NodeRefusal> {
        if self.catching_up.is_none() {
            return Ok(());
        }
        Err(NodeRefusal::new(
            FailureCode::CatchingUp,
            "this node is restored or new, and accepts only stops until its peers or `quorate node recover` vouch for its policy",
            "see `quorate node status`",
        ))
    }
}
