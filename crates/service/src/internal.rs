//! Items for the other crates of this workspace. They may change in any release.

pub use crate::{
    metrics::tls::report_tls_files,
    outbound::large::{caller_with_limit, post_below},
    outbound::pem::{certificates, private_key, system_certificates},
    outbound::proxy::{Proxy, with_proxy},
    secrets::{SecretOwner, check_own_secret, check_secret, read_basic_auth, read_secret_line},
};
