//! The rules of transfers: who may initiate one, its terms, and when a round ends. Their encodings
//! are in [`crate::chains::payload`].
//!
//! A *round* is a group of the relayer's transactions for one transfer, of which the chain confirms
//! at most one.

pub mod closing;
pub mod initiation;
pub mod initiator;
pub mod rounds;
pub mod terms;
