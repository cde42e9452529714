//! Encodes the archived spending of one *scope*: the wallet, asset or destination of a limit.
//!
//! Spending is a list of *steps*, each a time with the sum reserved at it. The totals have two
//! `unnamed` lists, of amounts and of request counts, which are not tied to a window. Each `named`
//! list belongs to one limit counter, identified by its window and by what it counts.
//!
//! Each value has one encoding: times and counters ascend, and sums have no leading zeros.

use quorate_policy::limit_counter::{CountedQuantity, LimitCounter};
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::reservations::{Steps, Totals};
use quorate_policy::time::Period;

use crate::codec::{Malformed, Reader, Writer};

const WHAT: &str = "totals";

const BAD: Malformed = Malformed(WHAT);

/// Encodes sums without leading zeros, since most are small.
fn encode_steps(steps: &Steps) -> Vec<u8> {
    let mut writer = Writer::new();
    for (at_ms, quota_share) in steps {
        let bytes = quota_share.to_be_bytes();
        let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
        let quota_share = bytes.get(zeros..).unwrap_or_default();
        let length = u8::try_from(quota_share.len()).unwrap_or(u8::MAX);
        writer = writer.u64(*at_ms).u8(length).fixed(quota_share);
    }
    writer.finish()
}

fn decode_steps(bytes: &[u8]) -> Result<Steps, Malformed> {
    let mut reader = Reader::new(WHAT, bytes);
    let mut steps = Steps::new();
    while !reader.is_empty() {
        let at_ms = reader.u64()?;
        let quota_share = reader.short()?;
        let mut padded = [0; 32];
        let zeros = padded.len().checked_sub(quota_share.len()).ok_or(BAD)?;
        padded.get_mut(zeros..).ok_or(BAD)?.copy_from_slice(quota_share);

        let ascending = steps.last_key_value().is_none_or(|(last, _)| *last < at_ms);
        if !ascending || quota_share.first().is_none_or(|first| *first == 0) {
            return Err(BAD);
        }
        steps.insert(at_ms, QuotaShare::from_be_bytes(padded));
    }
    Ok(steps)
}

pub(crate) fn encode_totals(totals: &Totals) -> Vec<u8> {
    let named: Vec<Vec<u8>> = totals
        .named
        .iter()
        .map(|(counter, steps)| {
            Writer::new()
                .u64(counter.window().as_ms())
                .u8(u8::from(counter.counted() == CountedQuantity::Requests))
                .bytes(&encode_steps(steps))
                .finish()
        })
        .collect();

    let [amounts, requests] = &totals.unnamed;
    Writer::new().bytes(&encode_steps(amounts)).bytes(&encode_steps(requests)).list(&named).finish()
}

pub(crate) fn decode_totals(scope: &str, bytes: &[u8]) -> Result<Totals, Malformed> {
    let mut reader = Reader::new(WHAT, bytes);
    let mut totals = Totals {
        unnamed: [decode_steps(reader.bytes()?)?, decode_steps(reader.bytes()?)?],
        ..Totals::default()
    };

    for bytes in reader.list()? {
        let mut reader = Reader::new(WHAT, bytes);
        let window = Period::from_ms(reader.u64()?);
        let counted = match reader.u8()? {
            0 => CountedQuantity::Amounts,
            1 => CountedQuantity::Requests,
            _ => return Err(BAD),
        };
        let counter = LimitCounter::named(scope, window, counted).ok_or(BAD)?;
        let steps = decode_steps(reader.bytes()?)?;
        reader.finish()?;

        let ascending = totals.named.last_key_value().is_none_or(|(last, _)| *last < counter);
        if !ascending {
            return Err(BAD);
        }
        totals.named.insert(counter, steps);
    }
    reader.finish()?;
    Ok(totals)
}

pub(super) fn encode_count(count: u64) -> Vec<u8> {
    Writer::new().u64(count).finish()
}

pub(super) fn decode_count(bytes: &[u8]) -> Result<u64, Malformed> {
    let mut reader = Reader::new(WHAT, bytes);
    let count = reader.u64()?;
    reader.finish()?;
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_have_one_encoding() {
        let scope = "wallet/hot/native";
        let counter = |ms| {
            LimitCounter::named(scope, Period::from_ms(ms), CountedQuantity::Requests).unwrap()
        };
        let quota_share = |last: u8| {
            let mut bytes = [0; 32];
            bytes[31] = last;
            QuotaShare::from_be_bytes(bytes)
        };
        let totals = Totals {
            unnamed: [
                Steps::from([(5, quota_share(7)), (9, QuotaShare::ENDLESS)]),
                Steps::default(),
            ],
            named: [
                (counter(60_000), Steps::from([(5, quota_share(1))])),
                (counter(61_000), Steps::default()),
            ]
            .into(),
        };
        let bytes = encode_totals(&totals);
        assert_eq!(decode_totals(scope, &bytes), Ok(totals));
        for end in 0..bytes.len() {
            assert!(decode_totals(scope, &bytes[..end]).is_err());
        }
        // The length of the amounts, a time, the length of an amount, the amount. Leading zeros are
        // invalid, and times must ascend.
        let step = [&[0, 0, 0, 10][..], &5_u64.to_be_bytes(), &[1, 7]].concat();
        let rest = [0; 8];
        assert!(decode_totals(scope, &[&step, &rest[..]].concat()).is_ok());
        let zero = [&[0, 0, 0, 11][..], &5_u64.to_be_bytes(), &[2, 0, 7]].concat();
        assert_eq!(decode_totals(scope, &[&zero, &rest[..]].concat()), Err(BAD));
        let twice = [&[0, 0, 0, 20][..], &step[4..], &step[4..]].concat();
        assert_eq!(decode_totals(scope, &[&twice, &rest[..]].concat()), Err(BAD));
    }
}
