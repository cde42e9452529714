//! The Merkle tree of RFC 6962, section 2.1.
//!
//! A proof is the hashes of some ranges of leaves. Prover and verifier get those ranges from the
//! same functions.

use std::ops::Range;

use sha2::{Digest as _, Sha256};

pub(crate) type Hash = [u8; 32];

pub(crate) fn leaf(entry: &[u8]) -> Hash {
    let hash = Sha256::new_with_prefix([0]).chain_update(entry);
    hash.finalize().into()
}

pub(crate) fn node(left: &Hash, right: &Hash) -> Hash {
    let hash = Sha256::new_with_prefix([1]).chain_update(left);
    hash.chain_update(right).finalize().into()
}

/// Computes the root over hashes of the same height.
pub(crate) fn root(hashes: &[Hash]) -> Hash {
    match hashes {
        [] => Sha256::digest([]).into(),
        [only] => *only,
        _ => {
            let (left, right) = hashes.split_at(hashes.len().next_power_of_two() / 2);
            node(&root(left), &root(right))
        }
    }
}

/// Returns the start of the right subtree of a range of at least two leaves.
pub(crate) fn middle(range: &Range<u64>) -> u64 {
    let last = range.end.saturating_sub(range.start).saturating_sub(1);
    let left = 2_u64.saturating_pow(last.checked_ilog2().unwrap_or(0));
    range.start.saturating_add(left)
}

/// Descends towards leaf `index` until `stop`: the subtree reached, and the siblings on the way,
/// the lowest first.
fn descend(
    index: u64,
    size: u64,
    stop: impl Fn(&Range<u64>) -> bool,
) -> (Range<u64>, Vec<Range<u64>>) {
    let mut tree = 0..size;
    let mut siblings = Vec::new();
    while tree.end.saturating_sub(tree.start) > 1 && !stop(&tree) {
        let middle = middle(&tree);
        if index < middle {
            siblings.push(middle..tree.end);
            tree.end = middle;
        } else {
            siblings.push(tree.start..middle);
            tree.start = middle;
        }
    }

    siblings.reverse();
    (tree, siblings)
}

/// The ranges of the audit path of `index`, which is below `size`.
pub(crate) fn inclusion(index: u64, size: u64) -> Vec<Range<u64>> {
    descend(index, size, |_| false).1
}

/// The ranges of the consistency proof from `old`, which is at most `new`.
pub(crate) fn consistency(old: u64, new: u64) -> Vec<Range<u64>> {
    let Some(last) = old.checked_sub(1) else {
        return Vec::new();
    };
    let (reached, mut ranges) = descend(last, new, |tree| tree.end == old);
    // The verifier has the old root already.
    if reached.start > 0 {
        ranges.insert(0, reached);
    }
    ranges
}

/// Verifies that `path` proves `leaf` at `index` in a tree, given as its size and root.
#[cfg(not(quorate_node_only))]
pub(crate) fn includes(tree: (u64, &Hash), index: u64, leaf: Hash, path: &[Hash]) -> bool {
    let (size, root) = tree;
    let ranges = inclusion(index, size);
    let reached = ranges.iter().zip(path).fold(leaf, |hash, (range, other)| {
        if range.start > index { node(&hash, other) } else { node(other, &hash) }
    });
    index < size && ranges.len() == path.len() && reached == *root
}

/// Verifies that the tree `old` is a prefix of the tree `new`. Each is given as its size and root.
pub(crate) fn extends(new: (u64, &Hash), old: (u64, &Hash), proof: &[Hash]) -> bool {
    let (new_size, new_root) = new;
    let (old_size, old_root) = old;
    let ranges = consistency(old_size, new_size);
    if old_size > new_size || ranges.len() != proof.len() {
        return false;
    }

    // Start at the last subtree that both trees share. The proof omits that subtree if it is the
    // whole old tree.
    let mut steps = ranges.iter().zip(proof).peekable();
    let shared = steps.next_if(|(range, _)| range.end == old_size);
    let mut old_hash = *shared.map_or(old_root, |(_, hash)| hash);
    let mut new_hash = old_hash;

    // A right sibling is only in the new tree, and a left sibling is in both.
    for (range, sibling) in steps {
        if range.start >= old_size {
            new_hash = node(&new_hash, sibling);
        } else {
            old_hash = node(sibling, &old_hash);
            new_hash = node(sibling, &new_hash);
        }
    }

    // Every tree extends the empty tree.
    old_size == 0 || (old_hash == *old_root && new_hash == *new_root)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_proofs_verify_and_tampered_ones_do_not() {
        let leaves: Vec<Hash> = (0..20_u8).map(|n| leaf(&[n])).collect();
        let at = |n: u64| usize::try_from(n).unwrap();
        let hash = |range: Range<u64>| root(&leaves[at(range.start)..at(range.end)]);
        let spoiled = |proof: &[Hash]| {
            let mut all = vec![[proof, &[[0; 32]]].concat()];
            for place in 0..proof.len() {
                let mut other = proof.to_vec();
                other[place][0] ^= 1;
                all.extend([other, proof[..place].to_vec()]);
            }
            all
        };
        for size in 1..=20 {
            let tree = (size, &hash(0..size));
            for (index, old) in (0..size).zip(1..) {
                let path: Vec<_> = inclusion(index, size).into_iter().map(hash).collect();
                let included =
                    |index, path: &[Hash]| includes(tree, index, hash(old - 1..old), path);
                assert!(included(index, &path) && !included(old, &path));
                assert!(!spoiled(&path).iter().any(|path| included(index, path)));

                let proof: Vec<_> = consistency(old, size).into_iter().map(hash).collect();
                let before = (old, &hash(0..old));
                assert!(extends(tree, before, &proof));
                assert!(!extends(tree, (old, &[7; 32]), &proof));
                assert!(!extends((size, &[7; 32]), before, &proof));
                assert!(!spoiled(&proof).iter().any(|p| extends(tree, before, p)));
                assert_eq!(extends(before, tree, &[]), old == size);
            }
        }
        assert_eq!(inclusion(0, u64::MAX).len(), 64);
    }
}
