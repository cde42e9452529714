//! [`quorate_node_cli::interrupt`] with the released error type.

pub(crate) use quorate_node_cli::interrupt::Unfinished;
use quorate_node_cli::interrupt::{self as shared, Deferral};

use crate::fail::Fail;

/// See [`shared::defer`].
pub(crate) fn defer() -> Result<Deferral, Fail> {
    shared::defer().map_err(Fail::from_shared)
}

/// See [`shared::check`].
pub(crate) fn check() -> Result<(), Fail> {
    shared::check().map_err(Fail::from_shared)
}
