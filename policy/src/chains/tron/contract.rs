//! The contracts, which are Tron's transaction types (java-tron, `core/contract/*.proto`).
//!
//! Each is a protobuf message, whose fields are listed here by number, name and type. A *sun* is a
//! millionth of a TRX, and a *witness* is a block producer. Tron calls staking "freezing".

mod names;

use core::fmt;

use super::address;
use super::error::TronError;
use super::protobuf::FieldType::{Bool, Bytes, Integer, Repeated, Unsupported};
use super::protobuf::{Field, FieldError, Message, Schema};
use super::transaction::RawTransaction;
use crate::chains::types::Address;

const TYPE_URL_PREFIX: &[u8] = b"type.googleapis.com/protocol.";
const SUN_PER_TRX: u64 = 1_000_000;
/// The most witnesses in one vote (java-tron, `MAX_VOTE_NUMBER`).
const MAX_VOTES: usize = 30;
/// The lock of a delegation that states no period: 3 days (java-tron, `DELEGATE_PERIOD`).
const DEFAULT_LOCK_BLOCKS: u64 = 86_400;
/// The longest lock that is signed: 30 days. The chain's own maximum can change by vote.
const MAX_LOCK_BLOCKS: u64 = 864_000;

const OWNER: Field = (1, "owner_address", Bytes);
const NO_TRC10: &str = "it sends TRC-10 tokens, which no limit counts";

/// A resource that staked TRX yields.
#[derive(Clone, Copy, Debug)]
pub(super) enum Resource {
    Bandwidth,
    Energy,
}

/// A supported contract. Amounts are in sun.
#[derive(Debug)]
pub(super) enum Contract<'a> {
    Call {
        contract: Address,
        value: u64,
        data: &'a [u8],
    },
    CancelUnstaking,
    ClaimRewards,
    Delegate {
        receiver: Address,
        resource: Resource,
        amount: u64,
        lock_blocks: Option<u64>,
    },
    Stake {
        resource: Resource,
        amount: u64,
    },
    Transfer {
        to: Address,
        amount: u64,
    },
    Undelegate {
        receiver: Address,
        resource: Resource,
        amount: u64,
    },
    Unstake {
        resource: Resource,
        amount: u64,
    },
    /// Each witness with the stake that votes for it.
    Vote(Vec<(Address, u64)>),
    WithdrawUnstaked,
}

type Reader = for<'a> fn(&Message<'a>) -> Result<Contract<'a>, TronError>;

impl<'a> Contract<'a> {
    /// Decodes the contract of a transaction, which `wallet` must send.
    pub(super) fn parse(raw: &RawTransaction<'a>, wallet: Address) -> Result<Self, TronError> {
        let number = raw.contract_type;
        let name = names::contract_name(number).ok_or(TronError::UnknownType(number))?;
        let (fields, read) = definition(name)?;
        if raw.type_url.strip_prefix(TYPE_URL_PREFIX) != Some(name.as_bytes()) {
            return Err(TronError::TypeMismatch { name });
        }

        let message = Message::parse(Schema { name, fields }, raw.parameter)?;
        // The wallet's key may also be a signer of somebody else's account.
        let owner = read_address(&message, "owner_address")?;
        if owner != wallet {
            return Err(TronError::other_owner(owner, wallet));
        }
        read(&message)
    }
}

/// Returns the fields and the reader of a contract type.
fn definition(name: &'static str) -> Result<(&'static [Field], Reader), TronError> {
    Ok(match name {
        "AccountPermissionUpdateContract" => return Err(TronError::PermissionUpdate),
        "CancelAllUnfreezeV2Contract" => (&[OWNER], |_| Ok(Contract::CancelUnstaking)),
        "DelegateResourceContract" => (
            &[
                OWNER,
                (2, "resource", Integer),
                (3, "balance", Integer),
                (4, "receiver_address", Bytes),
                (5, "lock", Bool),
                (6, "lock_period", Integer),
            ],
            read_delegation,
        ),
        "FreezeBalanceV2Contract" => {
            (&[OWNER, (2, "frozen_balance", Integer), (3, "resource", Integer)], |message| {
                let amount = message.positive("frozen_balance")?;
                Ok(Contract::Stake { resource: read_resource(message)?, amount })
            })
        }
        "TransferContract" => {
            (&[OWNER, (2, "to_address", Bytes), (3, "amount", Integer)], |message| {
                let to = read_address(message, "to_address")?;
                Ok(Contract::Transfer { to, amount: message.positive("amount")? })
            })
        }
        "TriggerSmartContract" => (
            &[
                OWNER,
                (2, "contract_address", Bytes),
                (3, "call_value", Integer),
                (4, "data", Bytes),
                (5, "call_token_value", Unsupported(NO_TRC10)),
                (6, "token_id", Unsupported(NO_TRC10)),
            ],
            |message| {
                let contract = read_address(message, "contract_address")?;
                let value = message.integer("call_value");
                let data = message.bytes("data");
                Ok(Contract::Call { contract, value, data })
            },
        ),
        "UnDelegateResourceContract" => (
            &[
                OWNER,
                (2, "resource", Integer),
                (3, "balance", Integer),
                (4, "receiver_address", Bytes),
            ],
            |message| {
                let receiver = read_address(message, "receiver_address")?;
                let resource = read_resource(message)?;
                let amount = message.positive("balance")?;
                Ok(Contract::Undelegate { receiver, resource, amount })
            },
        ),
        "UnfreezeBalanceV2Contract" => {
            (&[OWNER, (2, "unfreeze_balance", Integer), (3, "resource", Integer)], |message| {
                let amount = message.positive("unfreeze_balance")?;
                Ok(Contract::Unstake { resource: read_resource(message)?, amount })
            })
        }
        // The chain ignores `support`, which some wallets set.
        "VoteWitnessContract" => {
            (&[OWNER, (2, "votes", Repeated), (3, "support", Bool)], read_votes)
        }
        "WithdrawBalanceContract" => (&[OWNER], |_| Ok(Contract::ClaimRewards)),
        "WithdrawExpireUnfreezeContract" => (&[OWNER], |_| Ok(Contract::WithdrawUnstaked)),
        _ => return Err(TronError::UnsupportedType(name)),
    })
}

fn read_address(message: &Message<'_>, field: &str) -> Result<Address, FieldError> {
    message.required(field, "21 bytes that start with 41", address::from_wire)
}

fn read_resource(message: &Message<'_>) -> Result<Resource, FieldError> {
    match message.integer("resource") {
        0 => Ok(Resource::Bandwidth),
        1 => Ok(Resource::Energy),
        _ => Err(message.invalid("resource", "BANDWIDTH or ENERGY")),
    }
}

fn read_delegation<'a>(message: &Message<'a>) -> Result<Contract<'a>, TronError> {
    let lock_blocks = match (message.integer("lock"), message.integer("lock_period")) {
        (0, 0) => None,
        (0, _) => return Err(message.invalid("lock_period", "absent unless lock is set").into()),
        (_, 0) => Some(DEFAULT_LOCK_BLOCKS),
        (_, blocks @ ..=MAX_LOCK_BLOCKS) => Some(blocks),
        (_, blocks) => return Err(TronError::LockTooLong { blocks, max: MAX_LOCK_BLOCKS }),
    };

    let receiver = read_address(message, "receiver_address")?;
    let resource = read_resource(message)?;
    let amount = message.positive("balance")?;
    Ok(Contract::Delegate { receiver, resource, amount, lock_blocks })
}

fn read_votes<'a>(message: &Message<'a>) -> Result<Contract<'a>, TronError> {
    const VOTE: Schema = Schema {
        name: "VoteWitnessContract.Vote",
        fields: &[(1, "vote_address", Bytes), (2, "vote_count", Integer)],
    };
    let votes = message.repeated("votes");
    if !(1..=MAX_VOTES).contains(&votes.len()) {
        return Err(message.invalid("votes", "a list of 1 to 30 votes").into());
    }

    let votes = votes.into_iter().map(|bytes| {
        let vote = Message::parse(VOTE, bytes)?;
        let stake = vote.positive("vote_count")?.checked_mul(SUN_PER_TRX);
        let stake =
            stake.ok_or_else(|| vote.invalid("vote_count", "at most the TRX that exist"))?;
        Ok((read_address(&vote, "vote_address")?, stake))
    });
    Ok(Contract::Vote(votes.collect::<Result<_, FieldError>>()?))
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bandwidth => "bandwidth",
            Self::Energy => "energy",
        })
    }
}
