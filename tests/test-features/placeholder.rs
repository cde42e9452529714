//! A package needs a target. `cargo test` builds no bench, and so none of this one's dependencies.
