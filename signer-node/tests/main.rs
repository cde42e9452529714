//! The integration tests. They form one binary, because each further one costs a link.

mod config;
mod engine;
mod harden;
mod init;
mod keyed;
mod link;
mod seal;
mod store;
mod structure;
mod upgrade;
