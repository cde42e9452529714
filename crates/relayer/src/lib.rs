//! The relayer builds, broadcasts and tracks the transactions of approved transfers. It is trusted
//! for liveness only. Run it with `quorate relayer run`; this crate has no public API.
