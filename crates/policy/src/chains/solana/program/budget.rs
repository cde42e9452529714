//! ComputeBudget instructions, which determine the priority fee.

use super::{Action, Context};
use crate::chains::solana::{MAX_COMPUTE_UNITS, Refusal};

pub(super) fn interpret(context: &Context<'_>) -> Result<Action, Refusal> {
    const SET_LIMIT: u8 = 2;
    const SET_PRICE: u8 = 3;
    let [] = context.accounts("none")?;
    let ([code], rest) = context.code()?;
    match code {
        SET_LIMIT => {
            let units = context.read(rest, |data| data.array("units").map(u32::from_le_bytes))?;
            if units > MAX_COMPUTE_UNITS {
                Err(context.bad_data())
            } else {
                Ok(Action::UnitLimit(units))
            }
        }
        SET_PRICE => context.read(rest, super::number).map(Action::UnitPrice),
        code => Err(context.unknown(u32::from(code))),
    }
}
