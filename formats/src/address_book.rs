//! Turns what people type or upload into address book entries.

mod columns;
pub mod entry;
pub mod import;
