//! The plan of a migration: an import in which each of several dealers has one *term*: an additive
//! share of the key.
//!
//! A *plan* holds the public parameters and the roles of a session. The *context* in evidence
//! describes the session, so that a third party can rebuild the plan and check the accused's
//! messages.
//!
//! ```text
//! context of evidence   u32be length, "migrate" | u32be length, public key | chain code 32 | u16 count
//!                       | count times (identity 32 | u32be length, point) | as for a key generation
//! ```

use std::collections::BTreeMap;

use super::plan::MAX_POINT;
use crate::Misuse;
use crate::ceremony::plan::{Context, Dealer, ExistingKey, MAX_NAME, Plan, PlanInputs};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::dkg::plan::NewKey;
use crate::id::{MAX_PARTIES, PartyIndex};
use crate::identity::IdentityPublic;
use crate::roster::Roster;
use crate::transcript::{self, Tag};

pub(crate) const PROTOCOL: &str = "migrate";

/// `terms` has each holder with the encoded point of its term, in ascending order of node id.
pub(crate) fn plan(
    key: NewKey,
    public_key: &[u8],
    chain_code: [u8; 32],
    terms: Vec<(IdentityPublic, Vec<u8>)>,
) -> Result<Plan, Misuse> {
    let generation = key.plan_inputs();
    let mut context = Writer::default();
    context.var(PROTOCOL.as_bytes()).var(public_key).bytes(&chain_code);
    context.u16(u16::try_from(terms.len()).unwrap_or(u16::MAX));

    let mut dealers = BTreeMap::new();
    for (index, (identity, constant)) in (1..).zip(terms) {
        context.bytes(identity.as_bytes()).var(&constant);
        let index = PartyIndex::new(index)?;
        let dealer = Dealer { identity, index, constant, has_one_time_identity: false };
        dealers.insert(identity.node_id(), dealer);
    }
    context.bytes(&generation.context.bytes);
    let bytes = context.finish();

    Plan::new(PlanInputs {
        protocol: PROTOCOL,
        request: transcript::hash(Tag::MIGRATION_REQUEST).field(&bytes).digest(),
        key: Some(ExistingKey {
            public_key: public_key.to_vec(),
            chain_code,
            dealers,
            constants: None,
        }),
        context: Context { bytes, read },
        ..generation
    })
}

/// Rebuilds the plan from an evidence context.
pub(crate) fn read(known: &Roster, context: &[u8]) -> Result<Plan, DecodeError> {
    let mut reader = Reader::new(context);
    reader.var("protocol", MAX_NAME)?;
    let public_key = reader.var("public_key", MAX_POINT)?;
    let chain_code = reader.array("chain_code")?;
    let count = reader.u16("holders")?;
    if !(1..=MAX_PARTIES).contains(&count) {
        return Err(DecodeError::new("holders", Problem::Length));
    }

    let mut terms = Vec::new();
    for _ in 0..count {
        let identity = IdentityPublic::from_bytes(&reader.array("holder")?)?;
        terms.push((identity, reader.var("term", MAX_POINT)?.to_vec()));
    }
    plan(NewKey::read(known, reader)?, public_key, chain_code, terms)
        .map_err(|_| DecodeError::new("threshold", Problem::Unknown))
}
