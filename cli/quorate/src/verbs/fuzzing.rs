//! The decoders that are private to a subcommand, for [`crate::fuzzing`].

pub use super::{
    nonce_account::fuzzing::*, policy::change::import_abi::fuzzing::*, qr::fuzzing::*,
};
