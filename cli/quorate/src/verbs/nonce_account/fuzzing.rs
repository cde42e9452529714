//! The data of a nonce account, for [`crate::fuzzing`].
#![doc(hidden)]

use std::path::Path;

use quorate_policy::solana::NonceAccount;

use super::data;
use crate::fail::Fail;

pub fn read_nonce_account(path: &Path) -> Result<NonceAccount, Fail> {
    data::read(path).map(|account| account.nonce)
}
