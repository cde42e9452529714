//! What nodes say they have booked of limits over time. Their word replaces what was thought of it here.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::future::join_all;
use quorate_policy::{
    meter::{Meter, standing},
    part::Part,
};
use quorate_proto::v1::{self, FailureCode, coordinator_frame, node_frame};

use super::Requests;
use crate::{
    links::{CallError, Link},
    signing::meter_to_wire,
    store::bookings::Told,
};

/// Meters in one question; keeps the answer below its size limit.
const METERS: usize = 64;
/// Sums that a node may give of one meter: one for each step, and one more at either end.
const SUMS: usize = 64;
/// No window begins later than this, which is all that a database can keep.
const LATEST_MS: u64 = u64::MAX >> 1;

/// Reads what a node says; `None` for an answer that is not about these meters, one by one.
fn read(meters: &[Meter], booked: &v1::Booked) -> Option<Vec<Told>> {
    if booked.meters.len() != meters.len() {
        return None;
    }
    let one = |(meter, said): (&Meter, &v1::MeterBooked)| -> Option<Told> {
        let sums = said.sums.iter().map(|sum| {
            let part = <[u8; 32]>::try_from(sum.part.as_ref()).ok()?;
            Some((sum.at_ms, Part::from_be_bytes(part)))
        });
        let sums: Vec<_> = sums.collect::<Option<_>>()?;
        (sums.len() <= SUMS).then(|| (meter.clone(), sums))
    };
    meters.iter().zip(&booked.meters).map(one).collect()
}

impl Requests {
    /// The meters that limits of the policy in force are kept by, but those of single destinations.
    pub(super) fn policy_meters(&self) -> Vec<Meter> {
        let Ok(policy) = self.governance.policy() else {
            return Vec::new();
        };
        standing(policy.document()).into_keys().collect()
    }

    /// Asks every connected node. Returns those that did not say.
    pub(super) async fn ask_rooms(&self, meters: &[Meter]) -> BTreeSet<u16> {
        let links = self.links.all();
        let asked =
            links.iter().map(|link| async { (link.index(), self.ask_room(link, meters).await) });
        let answers: BTreeMap<u16, bool> = join_all(asked).await.into_iter().collect();
        let silent = answers.into_iter().filter(|(_, said)| !said);
        silent.map(|(node, _)| node).collect()
    }

    /// Asks a node what it has booked, and keeps what it says. False if it does not say.
    pub(super) async fn ask_room(&self, link: &Arc<Link>, meters: &[Meter]) -> bool {
        for meters in meters.chunks(METERS) {
            let query = v1::RoomQuery { meters: meters.iter().map(meter_to_wire).collect() };
            let body = coordinator_frame::Body::RoomQuery(query);
            let told = match link.call(body, self.config.signing.answer_timeout).await {
                Ok(node_frame::Body::Booked(booked)) => {
                    read(meters, &booked).map(|told| (told, booked.since_ms))
                }
                Ok(_) => None,
                Err(error) => {
                    // Software of before this was asked of nodes cannot read the question.
                    if matches!(&error, CallError::Refused(failure) if failure.code() == FailureCode::Malformed)
                    {
                        link.note_mute();
                    }
                    tracing::info!(node = link.index(), %error, "the node does not say what it has booked");
                    return false;
                }
            };
            let Some((told, since_ms)) = told else {
                tracing::warn!(
                    node = link.index(),
                    "dropped an answer about bookings that does not fit the question"
                );
                return false;
            };
            if since_ms > LATEST_MS {
                // It has no policy yet, and so no limits to speak of.
                return false;
            }
            if let Err(error) = self.store.learn(link.index(), told, since_ms).await {
                tracing::warn!(node = link.index(), %error, "what a node has booked was not stored");
                return false;
            }
        }
        true
    }
}
