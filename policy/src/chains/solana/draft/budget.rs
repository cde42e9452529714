//! The compute budget of a message, and the fee that follows from it.
//!
//! A Solana fee is a fixed price for each signature plus a priority fee. Legacy and version 0
//! messages set the latter with ComputeBudget instructions, and version 1 in its header. A `Draft`
//! collects the transfers and summary lines of a message, one instruction at a time.

use crate::chains::solana::known::Program;
use crate::chains::solana::program::{BudgetRequest, is_heap_size};
use crate::chains::solana::wire::v1::Config;
use crate::chains::solana::wire::{Format, Message};
use crate::chains::solana::{
    DEFAULT_COMPUTE_UNITS, LAMPORTS_PER_SIGNATURE, MAX_COMPUTE_UNITS, SolanaRefusal, render,
};

use super::{Draft, set_once};

/// The values of the ComputeBudget instructions.
#[derive(Debug, Default)]
pub(super) struct Budget {
    unit_limit: Option<u32>,
    /// In millionths of a lamport.
    unit_price: Option<u64>,
    heap_size: Option<u32>,
    data_limit: Option<u32>,
}

impl Draft<'_> {
    pub(super) fn request_budget(
        &mut self,
        request: BudgetRequest,
        instruction: usize,
    ) -> Result<(), SolanaRefusal> {
        if matches!(self.message.format, Format::V1(_)) {
            self.effects.lines.push(render::ignored_budget(instruction));
            return Ok(());
        }

        let (slot, value) = match request {
            BudgetRequest::UnitPrice(price) => {
                let slot = &mut self.budget.unit_price;
                return set_once(slot, price, instruction, Program::ComputeBudget);
            }
            BudgetRequest::UnitLimit(units) => (&mut self.budget.unit_limit, units),
            BudgetRequest::HeapSize(bytes) => {
                self.effects.lines.push(render::heap_size(bytes));
                (&mut self.budget.heap_size, bytes)
            }
            BudgetRequest::DataLimit(bytes) => {
                self.effects.lines.push(render::data_limit(bytes));
                (&mut self.budget.data_limit, bytes)
            }
        };
        set_once(slot, value, instruction, Program::ComputeBudget)
    }

    /// Returns the highest possible fee in lamports, regardless of who pays it.
    pub(super) fn fee(&mut self) -> Result<u64, SolanaRefusal> {
        let priority = match &self.message.format {
            Format::Legacy | Format::V0 => self.budget.priority_fee(self.message),
            Format::V1(config) => Some(read_config(config, &mut self.effects.lines)?),
        };
        let signatures =
            LAMPORTS_PER_SIGNATURE.saturating_mul(u64::from(self.message.required_signatures));
        let fee = priority.and_then(|priority| priority.checked_add(signatures));
        fee.ok_or(SolanaRefusal::FeeTooLarge)
    }
}

impl Budget {
    fn priority_fee(&self, message: &Message) -> Option<u64> {
        let per_instruction = u32::try_from(message.instructions.len())
            .unwrap_or(u32::MAX)
            .saturating_mul(DEFAULT_COMPUTE_UNITS)
            .min(MAX_COMPUTE_UNITS);
        let units = u128::from(self.unit_limit.unwrap_or(per_instruction));
        let micro_lamports = units.saturating_mul(u128::from(self.unit_price.unwrap_or(0)));
        u64::try_from(micro_lamports.div_ceil(1_000_000)).ok()
    }
}

/// Adds the lines of a version 1 configuration and returns its priority fee, which is a total in
/// lamports and does not depend on the compute units.
fn read_config(config: &Config, lines: &mut Vec<String>) -> Result<u64, SolanaRefusal> {
    const KNOWN_BITS: u32 = 0b1_1111;
    let [fee_low, fee_high, unit_limit, data_limit, heap_size] =
        [0, 1, 2, 3, 4].map(|bit| config.value(bit));
    // Refuse unknown bits, because a field that Solana defines later could raise the fee.
    if config.mask & !KNOWN_BITS != 0 || fee_low.is_some() != fee_high.is_some() {
        return Err(SolanaRefusal::ConfigMask { mask: config.mask });
    }
    if let Some(bytes) = heap_size.filter(|bytes| !is_heap_size(*bytes)) {
        return Err(SolanaRefusal::HeapSize { bytes });
    }

    lines.push(render::unit_limit(unit_limit.unwrap_or(0)));
    lines.push(render::data_limit(data_limit.unwrap_or(0)));
    lines.extend(heap_size.map(render::heap_size));
    Ok((u64::from(fee_high.unwrap_or(0)) << 32) | u64::from(fee_low.unwrap_or(0)))
}
