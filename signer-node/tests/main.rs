//! The integration tests. They form one binary, because each further one costs a link.

mod config;
mod create_store;
mod engine;
mod harden;
mod keyed;
mod link;
mod seal;
mod store;
mod structure;
mod upgrade;
