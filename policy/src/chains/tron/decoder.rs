//! Turns a transaction into transfers, summary lines and its signing task.
//!
//! A Tron transaction holds one operation, called its *contract*. A *transfer* here is one effect
//! that rules match and limits count. A *headline* (`Wording`) describes one transfer to approvers
//! in a line.
//!
//! The transaction's `fee_limit` bounds only *energy*, the cost of running code. An *allowance* is
//! counted on top for the other fees. A *sun* is a millionth of a TRX.

use super::contract::Contract;
use super::error::TronError;
use super::transaction::{self, RawTransaction};
use super::{RESOURCE_DELEGATION, TRX, call, fee};
use crate::base::amount::{Amount, decimal};
use crate::base::time::format_utc;
use crate::chains::context::DecodeContext;
use crate::chains::evm::calls::summary::{self, LineGroup, Role};
use crate::chains::family::{Decoded, WalletRef};
use crate::chains::message::text::quoted;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::wording::Wording;
use crate::chains::transaction::{
    Caveats, Hash, Remarks, Scheme, Task, Transaction, Transfer, Tweak,
};
use crate::chains::types::{Address, Asset, Kind};

const BLOCKS_PER_HOUR: u64 = 1_200;

/// The effects of a contract.
pub(super) struct Effects {
    pub(super) wallet: Address,
    pub(super) transfers: Vec<Transfer>,
    entries: Vec<LineGroup>,
    pub(super) caveats: Caveats,
    pub(super) remarks: Remarks,
}

pub(super) fn decode(wallet: &WalletRef<'_>, bytes: &[u8]) -> Result<Decoded, DecodeError> {
    decode_for(wallet, wallet.address()?, bytes).map_err(|error| error.to_decode_error())
}

fn decode_for(wallet: &WalletRef<'_>, own: Address, bytes: &[u8]) -> Result<Decoded, TronError> {
    let raw = RawTransaction::parse(bytes)?;
    let contract = Contract::parse(&raw, own)?;

    let mut effects = Effects {
        wallet: own,
        transfers: Vec::new(),
        entries: Vec::new(),
        caveats: Caveats::default(),
        remarks: Remarks::default(),
    };
    effects.read(&contract, &wallet.context)?;
    let Effects { transfers, entries, mut caveats, mut remarks, .. } = effects;

    let mut trailer = Vec::new();
    if let Some(memo) = raw.memo {
        trailer.extend(quoted("memo:", memo));
        caveats.has_memo = true;
        caveats.memo = Some(memo.to_owned());
        remarks.calls.mention("the memo", memo.as_bytes());
    }

    let stated = wallet.context.policy.and_then(|policy| policy.fee_allowance);
    // Version 1 of the summary ignores the policy, so it would not show this allowance.
    caveats.requires_v2 |= stated.is_some();
    // The policy's allowance can only raise the default. The initiator chooses the size, so a fixed
    // amount alone would not bound the bandwidth.
    let allowance =
        fee::default_allowance(bytes, &raw, &contract).max(stated.unwrap_or(Amount::ZERO));
    let fee_limit = Amount::from_u64(raw.fee_limit);
    let fee_max = fee_limit.saturating_add(allowance);

    trailer.extend([
        format!(
            "fee up to {}: a limit of {} for energy, and an allowance of {} for other fees",
            trx(fee_max),
            trx(fee_limit),
            trx(allowance)
        ),
        format!("expires {}; it cannot be replaced or cancelled", format_utc(raw.expiration_ms)),
        format!(
            "reference block {} {}, transaction id {}",
            hex::encode(raw.ref_block_bytes),
            hex::encode(raw.ref_block_hash),
            transaction::id(bytes)
        ),
    ]);
    let rendering = summary::listing(&entries, &transfers, &trailer, &trx, &mut remarks);

    let task = Task {
        scheme: Scheme::Ecdsa,
        path: wallet.path.to_vec(),
        hash: Hash::Sha256,
        message: bytes.to_vec(),
        tweak: Tweak::None,
    };
    let transaction = Transaction {
        transfers,
        fee_max,
        rent: Amount::ZERO,
        // There is no nonce: two transactions that differ in any byte can both be confirmed.
        conflicts: Vec::new(),
        rendering,
        tasks: vec![task],
        caveats,
    };
    Ok(Decoded { transaction, remarks })
}

/// Formats an amount of the native coin.
pub(super) fn trx(amount: Amount) -> String {
    format!("{} {}", decimal(amount, TRX.decimals), TRX.name)
}

fn sun(amount: u64) -> String {
    trx(Amount::from_u64(amount))
}

impl Effects {
    fn read(
        &mut self,
        contract: &Contract<'_>,
        context: &DecodeContext<'_>,
    ) -> Result<(), TronError> {
        let own = self.wallet;
        match *contract {
            Contract::Call { contract, value, data } => {
                call::read(self, context, contract, Amount::from_u64(value), data)?;
            }
            Contract::CancelUnstaking => {
                self.push_own_operation("cancellation of all pending unstaking");
            }
            Contract::ClaimRewards => self.push_own_operation("withdrawal of voting rewards"),
            Contract::Delegate { receiver, resource, amount, lock_blocks } => {
                let lock = lock_blocks.map_or_else(
                    || "without a lock".to_owned(),
                    |blocks| {
                        let hours = blocks.div_ceil(BLOCKS_PER_HOUR);
                        // The chain keeps one end of the lock for each receiver and resource.
                        format!(
                            "locked for {blocks} blocks (about {hours} h), which also extends earlier locks"
                        )
                    },
                );
                let line = format!(
                    "delegate the {resource} of {} from {own} to {receiver}, {lock}",
                    sun(amount)
                );
                self.set_headline(format!(
                    "the {resource} of {{amount}} delegated, {lock}, to {{to}}"
                ));
                self.push_native(RESOURCE_DELEGATION, receiver, amount, line);
            }
            Contract::Stake { resource, amount } => {
                let line = format!("stake {} of {own} for {resource}", sun(amount));
                self.set_headline(format!("{{amount}} staked for {resource}"));
                self.push_native(Kind::OwnAccount, own, amount, line);
            }
            Contract::Transfer { to, amount } => {
                let line = format!("transfer {} from {own} to {to}", sun(amount));
                self.remarks.is_plain_transfer = true;
                self.push_native(Kind::Transfer, to, amount, line);
            }
            // The receiver is not recorded as a recipient, because taking a delegation back must
            // work after the receiver has left the allow-list.
            Contract::Undelegate { receiver, resource, amount } => {
                let amount = sun(amount);
                self.push_own_operation(&format!(
                    "return of the {resource} of {amount} from {receiver}"
                ));
            }
            Contract::Unstake { resource, amount } => {
                self.push_own_operation(&format!(
                    "unstaking of {} staked for {resource}",
                    sun(amount)
                ));
            }
            Contract::Vote(ref votes) => {
                self.line(Role::Context, format!("replace all votes of {own}"));
                for &(witness, stake) in votes {
                    let line = format!("vote with {} for witness {witness}", sun(stake));
                    self.set_headline(
                        "votes of {amount} of stake, replacing earlier ones, for {to}",
                    );
                    self.push_native(Kind::Stake, witness, stake, line);
                }
            }
            Contract::WithdrawUnstaked => self.push_own_operation("withdrawal of unstaked TRX"),
        }
        Ok(())
    }

    /// Records an operation on the wallet's own account that moves nothing out of it.
    fn push_own_operation(&mut self, operation: &str) {
        let line = format!("{operation}, for {}", self.wallet);
        self.set_headline(operation);
        self.push_native(Kind::OwnAccount, self.wallet, 0, line);
    }

    /// Sets the headline of the next transfer.
    fn set_headline(&mut self, template: impl Into<String>) {
        self.caveats.wordings.insert(self.transfers.len(), Wording::new(template));
    }

    fn push_native(&mut self, kind: Kind, to: Address, amount: u64, line: String) {
        self.push(self.transfer(kind, Asset::Native, to, Amount::from_u64(amount)), line);
    }

    /// Returns a transfer from the wallet.
    pub(super) const fn transfer(
        &self,
        kind: Kind,
        asset: Asset,
        to: Address,
        amount: Amount,
    ) -> Transfer {
        Transfer { kind, asset, from: self.wallet, to, amount, instruction: 0, selector: None }
    }

    pub(super) fn push(&mut self, mut transfer: Transfer, line: String) {
        transfer.instruction = self.transfers.len();
        self.line(Role::Transfer(transfer.instruction), line);
        self.transfers.push(transfer);
    }

    pub(super) fn line(&mut self, role: Role, line: String) {
        self.entries.push(LineGroup { role, lines: vec![line] });
    }
}
