//! Tests of the `quorate-node` binary.
#![cfg(test)]

mod cluster;
mod command_line;
mod store;
mod support;
