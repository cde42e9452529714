//! The strict ABI decoder beside plain alloy, on canonical data and on overlapping offsets.

use alloy_dyn_abi::{DynSolType, DynSolValue};
use benches::{Contestant, Effort, Filter, compare, timed};
use quorate_policy::ethereum::abi::decode as decode_abi;

/// Prints rows whose inputs grow fourfold. With overlapping offsets, alloy's work grows sixteenfold.
pub(crate) fn run(effort: Effort, filter: &Filter) {
    let kind: DynSolType = "uint256[][]".parse().expect("a type");
    for len in [64, 256, 1024] {
        let element = DynSolValue::Array(vec![7_u64.into(); 2]);
        let canonical = DynSolValue::Array(vec![element; len]).abi_encode();
        for (case, data) in [("canonical", canonical), ("overlapping", overlapping(len))] {
            let name = format!("ABI, {len} arrays, {case}");
            if !filter.admits(&name) {
                continue;
            }
            let types = std::slice::from_ref(&kind);
            let contestants: Vec<Contestant<'_>> = vec![
                ("strict", Box::new(|| timed(|| decode_abi(types, &data)).1)),
                ("alloy", Box::new(|| timed(|| kind.abi_decode(&data)).1)),
            ];
            println!("{}", compare(name, effort, contestants));
        }
    }
}

/// Encodes `len` offsets that all point at one array of `len` numbers.
fn overlapping(len: usize) -> Vec<u8> {
    let words =
        [vec![32, len], vec![len.saturating_mul(32); len], vec![len], vec![7; len]].concat();
    let word = |number| DynSolValue::from(u64::try_from(number).expect("a length")).abi_encode();
    words.into_iter().flat_map(word).collect()
}
