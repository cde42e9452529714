//! Turns what people type or upload into address book entries. The CLI, the HTTP API and the console
//! share it, so that the same input gives the same entries everywhere.

mod columns;
pub mod entry;
pub mod import;
