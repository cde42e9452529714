//! Keys that stay in a device: PKCS#11 tokens, systemd credentials, transit engines.
#![forbid(unsafe_code)]
