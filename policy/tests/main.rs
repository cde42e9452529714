//! The integration tests. They form one binary, because each further one costs a link.

mod chains;
mod decisions;
mod document;
mod formats;
mod solana;
mod sshsig;
mod statements;
