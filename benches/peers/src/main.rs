//! Compares Quorate's protocols with other libraries: `cargo run --release --manifest-path
//! benches/peers/Cargo.toml`.
//!
//! Words on the command line select rows by name, as in `-- "2 of 3"`. `--smoke` runs everything
//! once, and `--json` prints one JSON object for each line. [`ecdsa`] and [`frost`] define the rows.
#![forbid(unsafe_code)]

mod cggmp;
mod dkls;
mod ecdsa;
mod frost;
#[path = "../../benches/contestants/life.rs"]
mod life;
#[cfg(test)]
mod migration;
mod ours;
mod table;

use crate::table::Table;

fn main() {
    let table = Table::from_args();
    ecdsa::compare(&table);
    frost::compare(&table);
}
