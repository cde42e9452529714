//! Accumulates decoded instructions and checks the rules that span several of them.

use std::collections::{BTreeMap, BTreeSet};

use super::build::NONCE_ACCOUNT_LAMPORTS;
use super::known::Program;
use super::program::{AccountType, Action, NewTokenAccount};
use super::wire::Message;
use super::{
    DEFAULT_COMPUTE_UNITS, LAMPORTS_PER_SIGNATURE, MAX_COMPUTE_UNITS, MAX_TRANSFERS, Refusal,
    render,
};
use crate::amount::Amount;
use crate::chain::{Address, Asset, Kind};
use crate::transaction::Transfer;

#[derive(Debug)]
pub(super) struct Draft {
    pub(super) transfers: Vec<Transfer>,
    pub(super) memo: Option<String>,
    pub(super) nonce_account: Option<Address>,
    pub(super) overfunded_nonce: Option<Address>,
    pub(super) lines: Vec<String>,
    pub(super) decimals: BTreeSet<(Asset, u8)>,
    wallet: Address,
    unit_limit: Option<u32>,
    unit_price: Option<u64>,
    created: BTreeMap<Address, Created>,
    openings: BTreeMap<Address, (usize, NewTokenAccount)>,
    changed: BTreeSet<Address>,
}

/// An account that the message creates.
#[derive(Clone, Copy, Debug)]
struct Created {
    instruction: usize,
    purpose: AccountType,
    /// Whether it has a key, which signs too.
    signs: bool,
    /// Whether it has been initialised with the wallet as its authority.
    is_owned: bool,
}

/// The costs of a message besides its transfers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Costs {
    /// The highest possible fee, regardless of who pays it.
    pub(super) fee: u64,
    /// The rent that the wallet deposits in token accounts of others.
    pub(super) rent: u64,
}

impl Draft {
    pub(super) const fn new(wallet: Address) -> Self {
        Self {
            transfers: Vec::new(),
            memo: None,
            nonce_account: None,
            overfunded_nonce: None,
            lines: Vec::new(),
            decimals: BTreeSet::new(),
            wallet,
            unit_limit: None,
            unit_price: None,
            created: BTreeMap::new(),
            openings: BTreeMap::new(),
            changed: BTreeSet::new(),
        }
    }

    pub(super) fn add(&mut self, action: Action, instruction: usize) -> Result<(), Refusal> {
        self.changed.extend(action.changes(&self.wallet).into_iter().flatten());
        match action {
            Action::AdvanceNonce(account) => {
                self.lines.push(render::nonce(&account));
                self.nonce_account = Some(account);
                Ok(())
            }
            Action::Create { account, purpose, lamports, signs } => {
                let created = Created { instruction, purpose, signs, is_owned: false };
                if self.created.insert(account, created).is_some() {
                    return Err(Refusal::NewAccount { instruction });
                }
                // A nonce account can pay fees out of all but its rent, and for that its own key's
                // signature is enough. Seeded and associated token accounts have no key, and stake
                // accounts cannot pay fees.
                if signs && purpose == AccountType::Nonce && lamports > NONCE_ACCOUNT_LAMPORTS {
                    self.overfunded_nonce = Some(account);
                }
                self.lines.push(render::create(purpose, &account, lamports, &self.wallet));
                self.native(Kind::OwnAccount, (self.wallet, account), lamports, instruction)
            }
            Action::Deactivate(stake) => {
                self.lines.push(render::deactivate(&stake));
                self.native(Kind::OwnAccount, (stake, stake), 0, instruction)
            }
            Action::Delegate { stake, vote } => self.delegate(stake, vote, instruction),
            Action::Initialize { account, purpose } => {
                let created = self.created.get_mut(&account);
                let fresh = created.filter(|it| it.purpose == purpose && !it.is_owned);
                fresh.ok_or(Refusal::NewAccount { instruction })?.is_owned = true;
                Ok(())
            }
            Action::Memo(text) => {
                self.lines.push(render::memo(&text));
                set_once(&mut self.memo, text, instruction, Program::MemoV2)
            }
            Action::OpenTokenAccount(opening) => {
                self.lines.push(render::open(&opening));
                match self.openings.insert(opening.account, (instruction, opening)) {
                    None => Ok(()),
                    Some(_) => Err(repeated(instruction, Program::AssociatedToken)),
                }
            }
            Action::Transfer { transfer, token } => {
                self.lines.push(render::transfer(&transfer, token));
                self.decimals.extend(token.map(|it| (transfer.asset, it.decimals)));
                self.push(transfer)
            }
            Action::UnitLimit(limit) => {
                let slot = &mut self.unit_limit;
                set_once(slot, limit, instruction, Program::ComputeBudget)
            }
            Action::UnitPrice(price) => {
                let slot = &mut self.unit_price;
                set_once(slot, price, instruction, Program::ComputeBudget)
            }
            Action::Withdraw { account, purpose, to, lamports } => {
                self.lines.push(render::withdraw(purpose, &account, lamports, &to));
                // A withdrawal back to the wallet is not spending.
                let (kind, spent) = if to == self.wallet {
                    (Kind::OwnAccount, 0)
                } else {
                    (Kind::Transfer, lamports)
                };
                self.native(kind, (account, to), spent, instruction)
            }
        }
    }

    fn native(
        &mut self,
        kind: Kind,
        (from, to): (Address, Address),
        lamports: u64,
        instruction: usize,
    ) -> Result<(), Refusal> {
        self.push(Transfer {
            kind,
            asset: Asset::Native,
            from,
            to,
            amount: Amount::from_u64(lamports),
            instruction,
            selector: None,
        })
    }

    fn push(&mut self, transfer: Transfer) -> Result<(), Refusal> {
        if self.transfers.len() >= MAX_TRANSFERS {
            return Err(Refusal::TooManyTransfers { max: MAX_TRANSFERS });
        }
        self.transfers.push(transfer);
        Ok(())
    }

    /// Counts the funding of a new stake account as sent to the validator. For an existing account
    /// the message does not state the balance.
    fn delegate(
        &mut self,
        stake: Address,
        vote: Address,
        instruction: usize,
    ) -> Result<(), Refusal> {
        self.lines.push(render::delegate(&stake, &vote));
        let Some(created) = self.created.get(&stake).copied() else {
            return self.native(Kind::Stake, (stake, vote), 0, instruction);
        };
        if created.purpose != AccountType::Stake || !created.is_owned {
            return Err(Refusal::NewAccount { instruction });
        }
        let funding = self
            .transfers
            .iter_mut()
            .find(|it| it.instruction == created.instruction && it.kind == Kind::OwnAccount);
        let funding = funding.ok_or_else(|| repeated(instruction, Program::Stake))?;
        funding.kind = Kind::Stake;
        funding.to = vote;
        Ok(())
    }

    /// Runs the checks that span instructions and returns the costs.
    pub(super) fn finish(&mut self, message: &Message) -> Result<Costs, Refusal> {
        if let Some(created) = self.created.values().find(|it| !it.is_owned) {
            return Err(Refusal::NewAccount { instruction: created.instruction });
        }
        let rent = self.token_account_rent(message)?;
        if let (Some(account), []) = (self.nonce_account, self.transfers.as_slice()) {
            // Advancing a nonce by itself cancels everything that was signed for its current value.
            self.native(Kind::OwnAccount, (account, account), 0, 0)?;
        }
        if self.transfers.is_empty() {
            return Err(Refusal::NoTransfer);
        }
        let is_expected = |signer: &Address| {
            *signer == self.wallet || self.created.get(signer).is_some_and(|it| it.signs)
        };
        if !message.signers().iter().skip(1).all(is_expected) {
            return Err(Refusal::Signers { required: message.required_signatures });
        }
        message.check_access(&self.changed)?;
        Ok(Costs { fee: self.fee(message)?, rent })
    }

    /// Returns the rent that the wallet deposits in new token accounts, whose owners can close them
    /// and keep it. Allowing a payment also allows the account that it needs. An account that
    /// receives no payment counts as a transfer of its rent.
    fn token_account_rent(&mut self, message: &Message) -> Result<u64, Refusal> {
        let mut rent: u64 = 0;
        for (instruction, opening) in core::mem::take(&mut self.openings).into_values() {
            if opening.payer != self.wallet {
                if message.signers().first() == Some(&opening.payer) {
                    continue;
                }
                return Err(Refusal::NotFromWallet { instruction, from: opening.payer });
            }
            let is_paid_into = self.transfers.iter().any(|it| {
                it.to == opening.account
                    && Some(it.asset) == opening.mint.solana().copied().map(Asset::SplMint)
            });
            if is_paid_into {
                rent = rent.saturating_add(opening.rent);
                continue;
            }
            let (kind, to) = if opening.owner == self.wallet {
                (Kind::OwnAccount, opening.account)
            } else {
                (Kind::Transfer, opening.owner)
            };
            self.native(kind, (self.wallet, to), opening.rent, instruction)?;
        }
        self.transfers.sort_by_key(|it| it.instruction);
        Ok(rent)
    }

    /// Returns the highest possible fee, in lamports.
    fn fee(&self, message: &Message) -> Result<u64, Refusal> {
        let per_instruction = u32::try_from(message.instructions.len())
            .unwrap_or(u32::MAX)
            .saturating_mul(DEFAULT_COMPUTE_UNITS)
            .min(MAX_COMPUTE_UNITS);
        let units = u128::from(self.unit_limit.unwrap_or(per_instruction));
        let micro_lamports = units.saturating_mul(u128::from(self.unit_price.unwrap_or(0)));
        let signatures =
            LAMPORTS_PER_SIGNATURE.saturating_mul(u64::from(message.required_signatures));
        u64::try_from(micro_lamports.div_ceil(1_000_000))
            .ok()
            .and_then(|priority| priority.checked_add(signatures))
            .ok_or(Refusal::FeeTooLarge)
    }
}

const fn repeated(instruction: usize, program: Program) -> Refusal {
    Refusal::Repeated { instruction, program: program.name() }
}

fn set_once<T>(
    slot: &mut Option<T>,
    value: T,
    instruction: usize,
    program: Program,
) -> Result<(), Refusal> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(repeated(instruction, program)),
    }
}
