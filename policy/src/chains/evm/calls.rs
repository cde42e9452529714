//! Reads contract calls into transfers and summary lines, following the calls that they make.
//!
//! Transactions, Safe transactions and user operations all use `CallReader`. It tries built-in
//! functions before those that the policy defines, so a definition cannot hide a transfer. A
//! malformed call of a known function is refused and never treated as unknown calldata.
//!
//! A *transfer* here is one effect that rules match and limits count. The *trace* records which
//! nested calls lead to each transfer. The *summary* is the text that approvers read and sign.
//! Version 1 (`is_v1`) decodes only payments and ERC-20 calls. A *headline* (`Wording`) describes
//! one transfer to approvers in a line.

mod call;
mod coin;
mod contracts;
mod error;
mod nft;
pub(crate) mod render;
mod staking;
pub(crate) mod summary;
pub mod token;

use std::collections::BTreeSet;

pub(crate) use self::call::Call;
pub(crate) use self::contracts::{WITHDRAWAL_REQUESTS, coin_contract, is_coin_contract};
pub use self::error::CallError;
use self::render::{ANY_TIME, NativeUnit, TokenNotes};
pub(crate) use self::render::{allowance_text, permit2_expiry};
use self::summary::{LineGroup, Role};
use self::token::TokenCall;
use super::EvmRefusal;
use super::abi::{self, CallSite, EmbeddedCall};
use crate::base::amount::Amount;
use crate::chains::calls::{CallFrame, Decoding, FrameId};
use crate::chains::context::{DecodeContext, SummaryVersion};
use crate::chains::family::WalletRef;
use crate::chains::refusal::DecodeError;
use crate::chains::token_address;
use crate::chains::transaction::wording::Wording;
use crate::chains::transaction::{Caveats, Remarks, Scheme, Transfer};
use crate::chains::types::{Address, Asset, Chain, Kind, Selector};

/// The maximum nesting of calls, the outermost included.
pub(crate) const MAX_DEPTH: usize = 8;
/// The most calls, and the most transfers, in one payload.
pub(crate) const MAX_CALLS: usize = 4096;
/// The maximum length of calldata in version 1 of the summary, in bytes.
const MAX_V1_CALLDATA: usize = 4096;
/// The maximum length of calldata in bytes.
pub(crate) const MAX_CALLDATA: usize = 768 * 1024;

/// Everything that the calls of one payload do.
#[derive(Debug)]
pub(crate) struct Effects {
    pub(crate) transfers: Vec<Transfer>,
    pub(crate) lines: Vec<String>,
    /// The details that headlines need.
    pub(crate) caveats: Caveats,
    /// The facts that evaluation needs besides the transfers.
    pub(crate) remarks: Remarks,
}

/// Collects the effects of the calls in one payload.
#[derive(Debug)]
pub(crate) struct CallReader<'a> {
    pub(crate) chain_id: u64,
    /// The address that signs.
    pub(crate) wallet: [u8; 20],
    pub(crate) context: DecodeContext<'a>,
    /// The details that headlines need.
    pub(crate) caveats: Caveats,
    /// The facts that evaluation needs besides the transfers.
    pub(crate) remarks: Remarks,
    unit: NativeUnit<'a>,
    transfers: Vec<Transfer>,
    entries: Vec<LineGroup>,
    notes: BTreeSet<&'static str>,
    /// The innermost call that is in the trace.
    frame: Option<FrameId>,
    /// The current call, until it enters the trace. Its decoding is `Decoding::Token` until
    /// `classify` sets another.
    pending: Option<CallFrame>,
    /// Whether the current call is inside an embedded call of a defined function.
    is_embedded: bool,
    depth: usize,
    calls: usize,
}

impl<'a> CallReader<'a> {
    pub(crate) fn new(wallet: &WalletRef<'a>) -> Result<Self, DecodeError> {
        wallet.public_key(Scheme::Ecdsa)?;
        let (Chain::Ethereum(chain_id), Ok(Address::Ethereum(address))) =
            (wallet.chain, wallet.address())
        else {
            return Err(DecodeError::Key);
        };

        Ok(Self {
            chain_id,
            wallet: address,
            context: wallet.context,
            caveats: Caveats::default(),
            remarks: Remarks::default(),
            unit: NativeUnit::new(chain_id, &wallet.context),
            transfers: Vec::new(),
            entries: Vec::new(),
            notes: BTreeSet::new(),
            frame: None,
            pending: None,
            is_embedded: false,
            depth: 0,
            calls: 0,
        })
    }

    /// Reads a call and the calls that it makes.
    pub(crate) fn read(&mut self, call: &Call<'_>) -> Result<(), DecodeError> {
        let max = if self.is_v1() { MAX_V1_CALLDATA } else { MAX_CALLDATA };
        if call.data.len() > max {
            return Err(EvmRefusal::DataTooLong { len: call.data.len(), max }.into());
        }
        self.within(call, |reader| reader.interpret(call))
    }

    /// Runs `body` one level deeper, inside a call that the caller interprets itself.
    pub(crate) fn within<T>(
        &mut self,
        call: &Call<'_>,
        body: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<T, DecodeError> {
        let depth = self.depth;
        let contract = Address::Ethereum(call.to);
        if depth >= MAX_DEPTH {
            return Err(CallError::TooDeep { contract, max: MAX_DEPTH }.into());
        }
        if self.calls >= MAX_CALLS {
            return Err(CallError::TooMany { max: MAX_CALLS }.into());
        }

        let parent = self.current_frame();
        self.depth = depth.saturating_add(1);
        self.calls = self.calls.saturating_add(1);
        self.pending = Some(CallFrame {
            parent,
            caller: Address::Ethereum(call.from),
            contract,
            selector: call.selector().map(Selector),
            function: None,
            decoding: Decoding::Token,
        });

        // The call enters the trace afterwards even if `body` recorded no effect.
        let result = body(self);
        self.current_frame();
        self.depth = depth;
        self.frame = parent;
        result
    }

    /// Adds the current call to the trace if necessary, and returns it.
    fn current_frame(&mut self) -> Option<FrameId> {
        if let Some(frame) = self.pending.take() {
            self.frame = Some(self.remarks.calls.push(frame));
        }
        self.frame
    }

    /// Sets how the current call was decoded, before it has any effect.
    pub(super) fn classify(&mut self, decoding: Decoding, function: Option<&str>) {
        if let Some(frame) = &mut self.pending {
            frame.decoding = decoding;
            frame.function = function.map(str::to_owned);
        }
    }

    /// Decodes one call with the first reader that recognises it.
    fn interpret(&mut self, call: &Call<'_>) -> Result<(), DecodeError> {
        let selector = if self.is_v1() { None } else { call.selector() };
        // A validator's key may start like a token function, so staking comes first.
        if let Some(name) =
            selector.and_then(|selector| staking::function(self.chain_id, call.to, selector))
        {
            self.classify(Decoding::BuiltIn, Some(name));
            return self.read_staking(call);
        }
        if self.read_token(call)? {
            return Ok(());
        }

        let Some(selector) = selector else {
            return self.unknown(call);
        };
        let name = built_in_function(self.chain_id, call.to, selector);
        self.classify(Decoding::BuiltIn, name);
        if let Some(name) = nft::function(selector) {
            self.read_nft(name, call)
        } else if coin::function(self.chain_id, call.to, selector).is_some() {
            self.read_wrapping(call)
        } else if super::accounts::read(self, call)? || self.read_defined(call)? {
            Ok(())
        } else {
            self.unknown(call)
        }
    }

    /// Reads a plain payment or an ERC-20 call. Returns false for any other call.
    fn read_token(&mut self, call: &Call<'_>) -> Result<bool, DecodeError> {
        let coin = self.coin_contract(call.to);
        let mut period = ANY_TIME.to_owned();
        let explain = |refusal| match (refusal, token::suffix_len(call.to, call.data)) {
            (EvmRefusal::Arguments { function }, Some(len)) => {
                CallError::Suffix { function, len }.into()
            }
            (refusal, _) => DecodeError::from(refusal),
        };

        let transfer = match TokenCall::read(call.to, call.data).map_err(explain)? {
            TokenCall::Unknown { .. } => return Ok(false),
            TokenCall::None => call.transfer(Kind::Transfer, Asset::Native, call.to, call.value),
            TokenCall::Approve { function, token, spender, amount, expiration } => {
                call.without_value(function)?;
                if let Some(expiration) = expiration
                    && !self.is_v1()
                {
                    period = permit2_expiry(expiration);
                }
                let asset = Asset::Erc20(token.unwrap_or(call.to));
                call.transfer(Kind::Erc20Approve, asset, spender, amount)
            }
            TokenCall::Transfer { function, from, to, amount } => {
                let forwards_value = coin.is_some_and(|coin| coin.takes_value) && from.is_none();
                if !(forwards_value && call.value == amount) {
                    call.without_value(function)?;
                }
                let owner = Call { from: from.unwrap_or(call.from), ..*call };
                owner.transfer(Kind::Erc20Transfer, Asset::Erc20(call.to), to, amount)
            }
        };

        let notes = TokenNotes {
            called: Address::Ethereum(call.to),
            may_be_erc721: coin.is_none() && token::may_be_erc721(call.data),
            period: &period,
        };
        let line = render::transfer(&transfer, notes, self.unit);
        let index = self.push(transfer, vec![line])?;
        if token::raises_allowance(call.data) {
            self.caveats.raises.insert(index);
        }
        Ok(true)
    }

    /// Reads a call of a function that the policy defines. Returns false if it defines none.
    fn read_defined(&mut self, call: &Call<'_>) -> Result<bool, DecodeError> {
        // `push` recognises the coin's own contract, whose amounts may need scaling.
        let token = |contract| match contract {
            Address::Ethereum(contract) => Asset::Erc20(contract),
            _ => Asset::Native,
        };
        let site = CallSite {
            wallet: Address::Ethereum(self.wallet),
            caller: Address::Ethereum(call.from),
            is_embedded: self.is_embedded,
            contract: Address::Ethereum(call.to),
            value: call.value,
            data: call.data,
            address: Address::Ethereum,
            token: &token,
        };

        let defined = abi::decode_defined(&self.context, &site).map_err(EvmRefusal::DefinedCall)?;
        let Some(defined) = defined else {
            return Ok(false);
        };

        // `defined.record` below adds its own frame for this call.
        self.pending = None;
        let mut lines = defined.lines.iter().cloned();
        if let Some(heading) = lines.next() {
            self.line(heading);
        }
        lines.for_each(|argument| self.detail(argument));

        let first = self.transfers.len();
        for (index, transfer) in defined.transfers.iter().enumerate() {
            let line = defined.transfer_lines.get(index).cloned();
            self.append(transfer.clone(), line.into_iter().collect())?;
        }
        self.frame = Some(defined.record(&mut self.remarks.calls, self.frame, first));
        defined.annotate(&mut self.caveats, first);

        let was_embedded = core::mem::replace(&mut self.is_embedded, true);
        for embedded in &defined.embedded {
            self.read_embedded(call, embedded)?;
        }
        self.is_embedded = was_embedded;
        Ok(true)
    }

    /// Reads a call that the defined function `outer` makes.
    fn read_embedded(
        &mut self,
        outer: &Call<'_>,
        embedded: &EmbeddedCall,
    ) -> Result<(), DecodeError> {
        let contract = Address::Ethereum(outer.to);
        let EmbeddedCall { to, value, ref data, operation } = *embedded;
        let call = if let Some(to) = to {
            self.caveats.accounts.entry(contract).or_insert("the contract");
            self.line(format!("{contract}, or the account that it controls, makes this call:"));
            Call { from: outer.to, to, value, data }
        } else {
            self.line(format!("{contract} runs this call of itself:"));
            Call { value, data, ..*outer }
        };
        super::accounts::safe::read_operation(self, &call, operation)
    }

    /// Records the current call as one of unknown effect.
    pub(crate) fn unknown(&mut self, call: &Call<'_>) -> Result<(), DecodeError> {
        self.classify(Decoding::Unknown, None);
        let transfer = Transfer {
            selector: call.selector().map(Selector),
            ..call.transfer(Kind::ContractCall, Asset::Native, call.to, call.value)
        };
        let heading = render::unknown_call(&transfer, call.data.len(), self.unit);
        self.mention(format!("the calldata of {}", transfer.to), call.arguments());
        self.push(transfer, vec![heading])?;
        self.raw_data(call.data);
        Ok(())
    }

    /// Adds a transfer of the current call with its lines, and returns its index.
    pub(crate) fn push(
        &mut self,
        transfer: Transfer,
        lines: Vec<String>,
    ) -> Result<usize, DecodeError> {
        let index = self.append(transfer, lines)?;
        if let Some(frame) = self.current_frame() {
            self.remarks.calls.attribute(index, frame);
        }
        Ok(index)
    }

    /// Adds a payment or an allowance with its usual line, and returns its index.
    pub(crate) fn push_standard(&mut self, transfer: Transfer) -> Result<usize, DecodeError> {
        let called = token_address(transfer.asset).unwrap_or(transfer.to);
        let notes = TokenNotes { called, may_be_erc721: false, period: ANY_TIME };
        let line = render::transfer(&transfer, notes, self.unit);
        self.push(transfer, vec![line])
    }

    /// Adds a transfer that has its own headline.
    pub(super) fn push_worded(
        &mut self,
        transfer: Transfer,
        lines: Vec<String>,
        wording: Wording,
    ) -> Result<(), DecodeError> {
        self.push(transfer, lines)?;
        self.word_last(wording);
        Ok(())
    }

    /// Sets the headline of the latest transfer.
    fn word_last(&mut self, wording: Wording) {
        self.caveats.wordings.insert(self.transfers.len().saturating_sub(1), wording);
    }

    /// Like `push`, without linking the transfer to a call. A transfer of a token that is the
    /// chain's own coin becomes a transfer of that coin.
    fn append(
        &mut self,
        mut transfer: Transfer,
        mut lines: Vec<String>,
    ) -> Result<usize, DecodeError> {
        let index = self.transfers.len();
        if index >= MAX_CALLS {
            return Err(CallError::TooMany { max: MAX_CALLS }.into());
        }

        transfer.instruction = index;
        lines.extend(self.count_as_coin(&mut transfer));
        self.transfers.push(transfer);
        self.entries.push(LineGroup { role: Role::Transfer(index), lines });
        Ok(index)
    }

    /// Adds a heading, or a fact about the calls that follow.
    pub(crate) fn line(&mut self, line: String) {
        self.entries.push(LineGroup { role: Role::Context, lines: vec![line] });
    }

    /// Adds the line of an argument or a field.
    pub(crate) fn detail(&mut self, line: String) {
        self.entries.push(LineGroup { role: Role::Detail, lines: vec![line] });
    }

    /// Adds a warning that is shown once, however many calls it applies to, and is never omitted.
    fn note(&mut self, note: &'static str) {
        self.notes.insert(note);
    }

    fn raw_data(&mut self, data: &[u8]) {
        render::data(data).for_each(|line| self.detail(line));
    }

    /// Has the addresses in opaque bytes checked against the block lists.
    pub(crate) fn mention(&mut self, place: String, bytes: &[u8]) {
        self.remarks.calls.mention(place, bytes);
    }

    pub(crate) fn is_v1(&self) -> bool {
        self.context.version == SummaryVersion::V1
    }

    pub(crate) const fn unit(&self) -> NativeUnit<'a> {
        self.unit
    }

    /// Formats an amount of the chain's coin.
    pub(crate) fn coins(&self, amount: Amount) -> String {
        self.unit.amount(amount)
    }

    /// Returns the effects, with `trailer` as the last lines. In version 2 the lines fit an approval
    /// if `trailer` has less than 4 KiB.
    pub(crate) fn finish(mut self, trailer: Vec<String>) -> Effects {
        let trailer = self.notes.iter().map(|note| (*note).to_owned()).chain(trailer);
        let lines = if self.is_v1() {
            self.entries.into_iter().flat_map(|entry| entry.lines).chain(trailer).collect()
        } else {
            let trailer: Vec<String> = trailer.collect();
            let unit = self.unit;
            let coins = |amount| unit.amount(amount);
            summary::listing(&self.entries, &self.transfers, &trailer, &coins, &mut self.remarks)
        };
        Effects { transfers: self.transfers, lines, caveats: self.caveats, remarks: self.remarks }
    }
}

/// Returns the name of a function that only version 2 decodes without a definition in the policy.
pub(crate) fn built_in_function(
    chain_id: u64,
    contract: [u8; 20],
    selector: [u8; 4],
) -> Option<&'static str> {
    staking::function(chain_id, contract, selector)
        .or_else(|| nft::function(selector))
        .or_else(|| coin::function(chain_id, contract, selector))
        .or_else(|| {
            (selector == super::accounts::safe::EXEC_TRANSACTION).then_some("execTransaction")
        })
}
