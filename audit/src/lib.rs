//! An append-only log in tiles, with signed checkpoints that others cosign.
#![forbid(unsafe_code)]
