//! Derives a deposit's state from its *sightings*: the endpoints' reports of it in a block. One
//! endpoint alone cannot have a customer credited, unless the quorum is one.
//!
//! A deposit is *pending* until a quorum has it in one block, then *seen*, and *confirmed* once
//! that block is final for a quorum. A reorg makes it pending again. A deposit that cannot be spent
//! is *held*, and is not confirmed here. The events of one from a watched address are `internal`.

use quorate_chain_access::{driver::Digest, movement::Movement};
use quorate_policy::chain::Address;

use super::{
    MovementState, Stored, Tx, decode_movement, execute, followers::FollowerContext, named, outbox,
    query_all, query_one, screening, unsigned,
};
use crate::watcher::events::{self, DepositFacts};

/// The endpoints that have a deposit in one block.
struct BlockSupport {
    block: String,
    height: i64,
    endpoints: usize,
    /// Those for which the block is final and the deposit can be spent.
    final_endpoints: usize,
    /// The lowest number of confirmations among them.
    confirmations: u64,
}

impl TryFrom<&rusqlite::Row<'_>> for BlockSupport {
    type Error = rusqlite::Error;

    fn try_from(columns: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self {
            block: columns.get(0)?,
            height: columns.get(1)?,
            endpoints: columns.get::<_, u16>(2)?.into(),
            final_endpoints: columns.get::<_, u16>(3)?.into(),
            confirmations: unsigned(columns.get(4)?),
        })
    }
}

/// Returns the support for each block in which an endpoint has a deposit.
fn support_by_block(tx: &Tx<'_>, id: &Digest) -> Stored<Vec<BlockSupport>> {
    let select = "SELECT block, height, \
            count(*) AS endpoints, \
            count(*) FILTER (WHERE height <= follower.final AND held.follower IS NULL) \
                AS final_endpoints, \
            min(follower.head + 1 - height) AS confirmations \
        FROM sighting \
        JOIN follower ON follower.id = sighting.follower \
        LEFT JOIN held_sighting AS held USING (movement, follower) \
        WHERE sighting.movement = :id \
        GROUP BY block, height";
    query_all(tx, select, named![id])
}

/// A deposit in the block that its last event named.
struct StoredDeposit {
    movement: Movement,
    state: MovementState,
    height: i64,
    block: String,
}

impl StoredDeposit {
    /// Returns `None` for an outflow, and for a deposit that is held.
    fn load(tx: &Tx<'_>, id: &Digest) -> Stored<Option<Self>> {
        let select = "SELECT body, state, height, block FROM movement \
            WHERE id = :id AND state IN ('pending', 'seen', 'confirmed')";
        let stored: Option<(String, String, i64, String)> = query_one(tx, select, named![id])?;
        let Some((body, state, height, block)) = stored else { return Ok(None) };
        let Some(state) = MovementState::parse(&state) else { return Ok(None) };

        Ok(Some(Self { movement: decode_movement(&body)?, state, height, block }))
    }

    /// Returns whether too few endpoints still have it in the block that was announced.
    fn is_reverted(&self, supports: &[BlockSupport], quorum: usize) -> bool {
        let needed = match self.state {
            MovementState::Pending => return false,
            // One lying endpoint must not undo a confirmed deposit.
            MovementState::Confirmed => 1,
            _ => quorum,
        };
        !supports.iter().any(|support| support.block == self.block && support.endpoints >= needed)
    }

    /// Returns whether it may be placed in a block. It leaves an announced one only by reverting.
    fn may_be_in(&self, block: &str) -> bool {
        self.state == MovementState::Pending || self.block == block
    }

    fn announce(
        &self,
        tx: &Tx<'_>,
        context: FollowerContext<'_>,
        step: &str,
        confirmations: u64,
    ) -> Stored<()> {
        let FollowerContext { directory, now_ms, .. } = context;
        let screening = screening::screen(tx, directory, &self.movement.counterparties)?;

        // Only the request tells a payment to a customer from gas, so the row raises that event.
        let recipient = Address::parse(&self.movement.address);
        if screening.is_internal && recipient.is_ok_and(|to| directory.is_deposit_address(to)) {
            return Ok(());
        }

        let subject = if screening.is_internal { "internal" } else { "deposit" };
        let event = format!("{subject}-{step}");
        let facts = DepositFacts {
            height: unsigned(self.height),
            block: &self.block,
            confirmations,
            screening,
        };
        outbox::queue(tx, &events::deposit(&event, directory, &self.movement, facts, now_ms))
    }
}

/// Updates a deposit after a change of its sightings, and queues an event for each step of its
/// state. Does nothing for an outflow.
pub(super) fn settle(tx: &Tx<'_>, context: FollowerContext<'_>, id: &Digest) -> Stored<()> {
    let Some(mut deposit) = StoredDeposit::load(tx, id)? else { return Ok(()) };
    let supports = support_by_block(tx, id)?;
    let quorum = context.directory.quorum;

    if deposit.is_reverted(&supports, quorum) {
        deposit.announce(tx, context, "reverted", 0)?;
        deposit.state = MovementState::Pending;
    }

    let agreed = supports
        .into_iter()
        .find(|support| support.endpoints >= quorum && deposit.may_be_in(&support.block));
    if let Some(support) = agreed {
        deposit.height = support.height;
        deposit.block = support.block;

        if deposit.state == MovementState::Pending {
            deposit.announce(tx, context, "seen", support.confirmations)?;
            deposit.state = MovementState::Seen;
        }
        if deposit.state == MovementState::Seen && support.final_endpoints >= quorum {
            deposit.announce(tx, context, "confirmed", support.confirmations)?;
            deposit.state = MovementState::Confirmed;
        }
    }

    let update = "UPDATE movement SET state = :state, height = :height, block = :block \
        WHERE id = :id";
    let StoredDeposit { state, height, block, .. } = deposit;
    execute(tx, update, named![id, state, height, block])
}
