//! Tests with a cheating OT extension receiver: detection by the sender's check, and the resulting
//! leak.

use super::*;
use crate::testing::{bytes, deal_seeds, rng};

fn direction() -> Direction {
    Direction {
        receiver: NodeId::from_bytes([1; 32]),
        sender: NodeId::from_bytes([2; 32]),
        pair: PairId::from_bytes([3; 32]),
    }
}

/// A receiver that changes the corrections at `places` (column, row) and computes everything else
/// to fit.
fn cheat(seeds: &ReceiverSeeds, nonce: &Nonce, places: &[(usize, usize)]) -> Extension {
    let choices: [u8; COLUMN_BYTES] = bytes(77, COLUMN_BYTES).try_into().unwrap();
    let mut columns = [bits::Column::default(); COLUMNS];
    let mut streams = Columns::new(&nonce.0);
    let mut corrections = vec![0; COLUMNS * COLUMN_BYTES];
    for (l, [zero, one]) in seeds.expose_secret().iter().enumerate() {
        let [zero, one, ..] = streams.columns([zero, one, zero, one]);
        columns[l] = zero;
        for (word, choice) in bits::column_of(&choices).iter().enumerate() {
            let correction = (zero[word] ^ one[word] ^ choice).to_le_bytes();
            let place = l * COLUMN_BYTES + word * 8;
            corrections[place..place + 8].copy_from_slice(&correction);
        }
    }
    for (column, row) in places {
        corrections[column * COLUMN_BYTES + row / 8] ^= 1 << (row % 8);
    }
    let mut message = Extension { corrections, choices: [0; CHECK_ROWS / 8], rows: [0; 32] };
    let hash = message.corrections_hash(nonce, &direction());
    let matrix = Matrix::new(&hash);
    message.choices = matrix.combine_bits(&choices);
    message.rows = hash_rows(&hash, &matrix.combine_rows(&bits::rows(&columns)));
    message
}

#[test]
fn a17_another_choice_in_one_column_passes_exactly_if_that_bit_of_delta_is_clear() {
    // This selective failure leaks one bit of the long-lived secret per attempt. It cannot be
    // prevented at this layer, so after an error the caller must never let the peer try again.
    let (ours, theirs) = deal_seeds(&mut rng(10));
    let delta = u128::from_le_bytes(*theirs.delta());
    let nonce = Nonce::new(&SessionId::from_bytes([4; 32]), &[5; 32], &direction());
    for column in 0..COLUMNS {
        let row = (column * 7) % (ROWS + CHECK_ROWS);
        let message = cheat(&ours, &nonce, &[(column, row)]);
        let outcome = send(&theirs, &nonce, &direction(), &message).map(drop);
        let expected = if (delta >> column) & 1 == 1 { Err(CheckFailed) } else { Ok(()) };
        assert_eq!(outcome, expected, "column {column}, row {row}");
    }
}

#[test]
fn a17_guessing_c_bits_passes_with_probability_two_to_the_minus_c() {
    let (ours, theirs) = deal_seeds(&mut rng(11));
    let delta = u128::from_le_bytes(*theirs.delta());
    let nonce = Nonce::new(&SessionId::from_bytes([4; 32]), &[6; 32], &direction());
    let (mut passed, attempts) = (0, 256);
    for attempt in 0..attempts {
        // Three columns each time, all different triples.
        let columns = [attempt % 128, (attempt * 5 + 41) % 128, (attempt * 11 + 97) % 128];
        let places: Vec<_> = columns.iter().map(|column| (*column, 3)).collect();
        let clear =
            places.iter().fold(0_u128, |mask, (column, _)| mask ^ (1 << column)) & delta == 0;
        let outcome = send(&theirs, &nonce, &direction(), &cheat(&ours, &nonce, &places));
        assert_eq!(outcome.is_ok(), clear, "columns {columns:?}");
        passed += usize::from(clear);
    }
    assert!((12..=56).contains(&passed), "about one in eight of {attempts}, got {passed}");
}

#[test]
fn a20_every_transfer_is_covered_by_the_check() {
    let (ours, theirs) = deal_seeds(&mut rng(12));
    let nonce = Nonce::new(&SessionId::from_bytes([4; 32]), &[7; 32], &direction());
    let delta = u128::from_le_bytes(*theirs.delta());
    let column = delta.trailing_zeros() as usize;
    for row in (0..ROWS + CHECK_ROWS).step_by(5) {
        let message = cheat(&ours, &nonce, &[(column, row)]);
        let outcome = send(&theirs, &nonce, &direction(), &message).map(drop);
        assert_eq!(outcome, Err(CheckFailed), "row {row}");
    }
}

#[test]
fn a20_two_deviations_do_not_cancel() {
    // Two columns with bits of delta set and the same row: the XOR of the differences would be zero
    // if columns were added up.
    let (ours, theirs) = deal_seeds(&mut rng(13));
    let nonce = Nonce::new(&SessionId::from_bytes([4; 32]), &[8; 32], &direction());
    let delta = u128::from_le_bytes(*theirs.delta());
    let set: Vec<usize> = (0..COLUMNS).filter(|l| (delta >> l) & 1 == 1).collect();
    for pair in set.windows(2) {
        let message = cheat(&ours, &nonce, &[(pair[0], 9), (pair[1], 9)]);
        assert_eq!(send(&theirs, &nonce, &direction(), &message).map(drop), Err(CheckFailed));
    }
}
