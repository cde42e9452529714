//! Accumulates decoded instructions and checks the rules that span several of them.
//!
//! Each instruction of a Solana message is first decoded alone, into an `Action`. A [`Draft`] then
//! turns the actions into transfers and summary lines. A *transfer* here is one effect that rules
//! match and limits count. One of the kind `OwnAccount` stays under the wallet's control.
//!
//! *Rent* is the deposit that a Solana account must hold to exist. A *marker* is an empty account
//! that each of a relayer's transactions for one transfer creates, so that only one can succeed.

mod budget;
mod stake;
mod token;

use std::collections::{BTreeMap, BTreeSet};

use self::budget::Budget;
use self::stake::{STAKE_RENT, SplitDestination};
use super::build::NONCE_ACCOUNT_LAMPORTS;
use super::known::Program;
use super::marker::MARKER_LAMPORTS;
use super::program::{AccountType, Action, DecodedInstruction, NewTokenAccount, Token};
use super::wire::{Format, Message, v1};
use super::{MAX_TRANSFERS, MainAddressCheck, OPEN, SolanaRefusal, render};
use crate::base::amount::Amount;
use crate::chains::transaction::Transfer;
use crate::chains::transaction::wording::Wording;
use crate::chains::types::{Address, Asset, Kind};

/// The effects of a message's instructions.
#[derive(Debug, Default)]
pub(super) struct MessageEffects {
    /// At most one for each instruction, in their order.
    pub(super) transfers: Vec<Transfer>,
    /// The headlines of transfers that their kind does not describe, by instruction.
    pub(super) headlines: BTreeMap<usize, Wording>,
    pub(super) lines: Vec<String>,
    /// The highest possible fee, regardless of who pays it.
    pub(super) fee: u64,
    /// The rent that the wallet deposits in accounts that it may not control.
    pub(super) rent: u64,
    /// The instructions whose transfer is the rent of a new token account.
    pub(super) rent_transfers: BTreeSet<usize>,
    /// The owners of the token accounts that it opens.
    pub(super) token_owners: BTreeSet<Address>,
    /// The instructions that merge stake accounts.
    pub(super) stake_merges: BTreeSet<usize>,
    pub(super) memo: Option<String>,
    /// Read-only accounts that programs ignore, by which recipients find a payment.
    pub(super) references: BTreeSet<Address>,
    pub(super) nonce_account: Option<Address>,
    /// An instruction that creates or reclaims a marker.
    pub(super) marker: Option<usize>,
    /// A new nonce account whose own key could spend its balance above the rent as fees.
    pub(super) overfunded_nonce: Option<Address>,
    /// The decimals that token transfers state.
    pub(super) decimals: BTreeSet<(Asset, u8)>,
}

/// The effects of the instructions read so far, and the state that later checks need.
#[derive(Debug)]
struct Draft<'m> {
    message: &'m Message,
    wallet: Address,
    effects: MessageEffects,
    budget: Budget,
    created: BTreeMap<Address, Created>,
    /// The new associated token accounts, each with the index of its instruction.
    openings: BTreeMap<Address, (usize, NewTokenAccount)>,
    closed: BTreeSet<Address>,
    /// The accounts that must be writable.
    changed: BTreeSet<Address>,
    /// The destinations of all splits, including those of later instructions.
    split_destinations: BTreeMap<Address, SplitDestination>,
    /// The accounts of all `SyncNative` instructions, including later ones.
    synced: BTreeSet<Address>,
}

/// An account that the message creates and initialises.
#[derive(Clone, Copy, Debug)]
struct Created {
    instruction: usize,
    purpose: AccountType,
    /// Whether it has a key, which signs too.
    signs: bool,
    /// Whether it has been initialised with the wallet as its authority.
    is_owned: bool,
}

/// Decodes the instructions of a message that has passed [`Message::check`].
pub(super) fn effects(
    message: &Message,
    wallet: Address,
    is_main_address: MainAddressCheck<'_>,
) -> Result<MessageEffects, SolanaRefusal> {
    let instructions: Vec<_> = (message.instructions.iter().enumerate())
        .map(|(index, compiled)| {
            DecodedInstruction::decode(index, message, compiled, &wallet, is_main_address)
        })
        .collect();
    let mut draft = Draft {
        message,
        wallet,
        effects: MessageEffects::default(),
        budget: Budget::default(),
        created: BTreeMap::new(),
        openings: BTreeMap::new(),
        closed: BTreeSet::new(),
        changed: BTreeSet::new(),
        split_destinations: BTreeMap::new(),
        synced: BTreeSet::new(),
    };

    // The meaning of a deposit depends on the instructions that follow it.
    for instruction in instructions.iter().flatten() {
        if let Action::Split { destination, .. } = instruction.action {
            draft.split_destinations.insert(destination, SplitDestination::default());
        } else if let Action::Sync(account) = instruction.action {
            draft.synced.insert(account);
        }
    }

    for (index, instruction) in instructions.into_iter().enumerate() {
        let DecodedInstruction { action, references } = instruction?;
        draft.changed.extend(action.changes(&wallet).into_iter().flatten());
        draft.add(action, index)?;
        draft.effects.lines.extend(references.iter().map(render::reference));
        draft.effects.references.extend(references);
    }
    draft.finish()
}

impl Draft<'_> {
    fn add(&mut self, action: Action, instruction: usize) -> Result<(), SolanaRefusal> {
        match action {
            Action::AdvanceNonce(account) => {
                self.effects.lines.push(render::nonce(&account));
                self.effects.nonce_account = Some(account);
            }
            Action::AllocateStake { account, signs, name } => {
                if !self.allocate_split(account, signs) {
                    let account = Box::new(account);
                    let error =
                        SolanaRefusal::AllocationWithoutSplit { instruction, name, account };
                    return Err(error);
                }
            }
            Action::Budget(request) => self.request_budget(request, instruction)?,
            Action::Close { account, to } => self.close(account, to, instruction)?,
            Action::Create { account, purpose, lamports, signs } => {
                let created = Created { instruction, purpose, signs, is_owned: false };
                self.create(account, created, lamports)?;
            }
            Action::CreateMarker(account) => {
                let line = format!("create marker {account} with {MARKER_LAMPORTS} lamports");
                self.effects.lines.push(line);
                self.effects.rent = self.effects.rent.saturating_add(MARKER_LAMPORTS);
                self.effects.marker = Some(instruction);
            }
            Action::ReclaimMarker(account) => {
                let line = format!("reclaim {MARKER_LAMPORTS} lamports from marker {account}");
                self.effects.lines.push(line);
                self.push_native(Kind::OwnAccount, account, self.wallet, 0, instruction)?;
                self.effects.marker = Some(instruction);
            }
            Action::Deactivate(stake) => {
                self.effects.lines.push(render::deactivate(&stake));
                self.push_native(Kind::OwnAccount, stake, stake, 0, instruction)?;
            }
            Action::Delegate { stake, vote } => self.delegate(stake, vote, instruction)?,
            Action::Initialize { account, purpose } => {
                let created = self.created.get_mut(&account);
                let fresh =
                    created.filter(|created| created.purpose == purpose && !created.is_owned);
                fresh.ok_or(SolanaRefusal::NewAccount { instruction })?.is_owned = true;
            }
            Action::Memo(text) => {
                self.effects.lines.push(render::memo(&text));
                set_once(&mut self.effects.memo, text, instruction, Program::MemoV2)?;
            }
            Action::Merge { source, destination } => {
                self.merge(source, destination, instruction)?;
            }
            Action::OpenTokenAccount(opening) => {
                self.effects.lines.push(render::open(&opening));
                self.effects.token_owners.insert(opening.owner);
                if self.openings.insert(opening.account, (instruction, opening)).is_some() {
                    return Err(repeated(instruction, Program::AssociatedToken));
                }
            }
            Action::Split { source, destination, lamports } => {
                self.split(source, destination, lamports, instruction)?;
            }
            Action::Sync(account) => self.sync(account, instruction)?,
            Action::Transfer { transfer, token } => self.transfer(transfer, token)?,
            Action::Unwrap { account, lamports } => {
                self.effects.lines.push(render::unwrap(&account, lamports, &self.wallet));
                let headline = render::headline::unwrap(&account, lamports);
                self.move_within_wallet(account, self.wallet, 0, headline, instruction)?;
            }
            Action::Withdraw { account, purpose, to, lamports } => {
                self.effects.lines.push(render::withdraw(purpose, &account, lamports, &to));
                // A withdrawal back to the wallet is not spending.
                let (kind, spent) = if to == self.wallet {
                    (Kind::OwnAccount, 0)
                } else {
                    (Kind::Transfer, lamports)
                };
                self.push_native(kind, account, to, spent, instruction)?;
            }
        }
        Ok(())
    }

    fn create(
        &mut self,
        account: Address,
        created: Created,
        lamports: u64,
    ) -> Result<(), SolanaRefusal> {
        let Created { instruction, purpose, signs, .. } = created;
        // The destination of a stake split may get only its rent, because it inherits authorities
        // that the message does not state.
        if self.allocate_split(account, signs) {
            if purpose == AccountType::Stake && self.deposit_split_rent(account, lamports) {
                return Ok(());
            }
            return Err(SolanaRefusal::SplitFunding { instruction, account, max: STAKE_RENT });
        }

        if purpose == AccountType::WrappedSol && account == self.wallet {
            return Err(SolanaRefusal::WalletAsNewAccount { instruction });
        }
        if self.created.insert(account, created).is_some() {
            return Err(SolanaRefusal::NewAccount { instruction });
        }

        // Flag an overfunded nonce account, so that evaluation denies it. A nonce account can pay
        // fees out of all but its rent, and for that its own key's signature is enough. Seeded
        // accounts have no key, and stake and token accounts cannot pay fees.
        if signs && purpose == AccountType::Nonce && lamports > NONCE_ACCOUNT_LAMPORTS {
            self.effects.overfunded_nonce = Some(account);
        }

        self.effects.lines.push(render::create(purpose, &account, lamports, &self.wallet));
        self.push_native(Kind::OwnAccount, self.wallet, account, lamports, instruction)
    }

    fn transfer(&mut self, transfer: Transfer, token: Option<Token>) -> Result<(), SolanaRefusal> {
        if let (None, Some(lamports)) = (token, transfer.amount.to_u64()) {
            let Transfer { from, to, instruction, .. } = transfer;
            if self.deposit_split_rent(to, lamports) {
                return Ok(());
            }
            if self.wraps(to) {
                self.effects.lines.push(render::wrap(&to, lamports, &from));
                let headline = render::headline::wrap(&to);
                return self.move_within_wallet(from, to, lamports, headline, instruction);
            }
        }

        self.effects.lines.push(render::transfer(&transfer, token));
        self.effects.decimals.extend(token.map(|token| (transfer.asset, token.decimals)));
        self.push(transfer)
    }

    /// Adds an `own_account` transfer with its own headline, the line that describes it to
    /// approvers. `spent` is the amount that limits count, in lamports.
    fn move_within_wallet(
        &mut self,
        from: Address,
        to: Address,
        spent: u64,
        headline: Wording,
        instruction: usize,
    ) -> Result<(), SolanaRefusal> {
        self.effects.headlines.insert(instruction, headline);
        self.push_native(Kind::OwnAccount, from, to, spent, instruction)
    }

    /// Adds a transfer of SOL.
    fn push_native(
        &mut self,
        kind: Kind,
        from: Address,
        to: Address,
        lamports: u64,
        instruction: usize,
    ) -> Result<(), SolanaRefusal> {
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

    fn push(&mut self, transfer: Transfer) -> Result<(), SolanaRefusal> {
        let max = match self.message.format {
            Format::Legacy | Format::V0 => MAX_TRANSFERS,
            Format::V1(_) => v1::MAX_INSTRUCTIONS,
        };
        if self.effects.transfers.len() >= max {
            return Err(SolanaRefusal::TooManyTransfers { max });
        }
        self.effects.transfers.push(transfer);
        Ok(())
    }

    /// Runs the checks that span instructions.
    fn finish(mut self) -> Result<MessageEffects, SolanaRefusal> {
        self.message.check_every_account_is_used()?;
        // A durable nonce's value goes in the blockhash field, which therefore cannot be left
        // `OPEN` to be filled in after approval.
        if self.effects.nonce_account.is_some() && self.message.blockhash == OPEN {
            return Err(SolanaRefusal::OpenNonce);
        }
        // Every new account must be initialised for the wallet. Anybody could initialise, and so
        // take, a funded account that is left uninitialised.
        if let Some(created) = self.created.values().find(|created| !created.is_owned) {
            return Err(SolanaRefusal::NewAccount { instruction: created.instruction });
        }

        self.count_token_account_rent()?;
        if self.effects.transfers.is_empty() {
            // Advancing a nonce by itself cancels everything that was signed for its current value.
            let account = self.effects.nonce_account.ok_or(SolanaRefusal::NoTransfer)?;
            self.push_native(Kind::OwnAccount, account, account, 0, 0)?;
        }

        // The first signer pays the fee. Any other must be the wallet or a new account.
        let is_expected = |signer: &Address| {
            *signer == self.wallet
                || self.created.get(signer).is_some_and(|created| created.signs)
                || self.split_destinations.get(signer).is_some_and(|destination| destination.signs)
        };
        if !self.message.signers().iter().skip(1).all(is_expected) {
            return Err(SolanaRefusal::Signers { required: self.message.required_signatures });
        }

        self.message.check_access(&self.changed)?;
        self.effects.fee = self.fee()?;
        Ok(self.effects)
    }
}

const fn repeated(instruction: usize, program: Program) -> SolanaRefusal {
    SolanaRefusal::Repeated { instruction, program: program.name() }
}

fn set_once<T>(
    slot: &mut Option<T>,
    value: T,
    instruction: usize,
    program: Program,
) -> Result<(), SolanaRefusal> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(repeated(instruction, program)),
    }
}
