//! Items for the other crates of this workspace. They may change in any release.

pub use crate::{
    outbound::large::{caller_with_limit, post_below},
    outbound::pem::{certificates, private_key, system_certificates},
    secrets::{SecretOwner, check_secret},
};
