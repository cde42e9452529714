//! Checks the reader against `tests/vectors/client/books.json`, and with a model of a backend.

use std::collections::BTreeMap;

use ed25519_dalek::{Signer as _, SigningKey};
use quorate_proto::{
    books::{BooksPage, PageHash},
    v1::SignedPage,
};
use serde_json::{Value, json};

use super::*;

const CLUSTER: &str = "c-01";

fn bytes(text: &Value) -> Vec<u8> {
    hex::decode(text.as_str().unwrap_or_default()).unwrap()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().unwrap().iter()
}

/// Runs a case, and records the `after` of each call and each batch as the file writes them.
fn read(
    pages: &Value,
    case: &Value,
    calls: &mut Vec<Vec<u8>>,
    batches: &mut Vec<Value>,
) -> Result<(), BooksError> {
    let keys = Vec::from_iter(list(&case["watcher_keys"]).map(|it| bytes(it).try_into().unwrap()));
    let mut verifier = PageVerifier::new(CLUSTER, &keys, case["cursor"].as_str())?;
    verifier.accepts_own_payments = case["accept_own_payments"] == true;
    let page = |name: &Value| {
        let page = &pages[name.as_str().unwrap()];
        let text = page["page"].as_str().unwrap().to_owned();
        SignedPage { page: text.into(), signature: bytes(&page["signature"]).into() }
    };
    while let Some(query) = verifier.query() {
        let call = list(&case["calls"]).nth(calls.len()).expect("no further call");
        calls.push(query.after.to_vec());
        let answer = call["pages"].as_array().map(|names| SignedPages {
            pages: names.iter().map(page).collect(),
            has_more: call["has_more"] == true,
        });
        batches.extend(verifier.accept(answer.as_ref())?.map(|batch| {
            let row =
                |it: &Row| json!({"id": it.id, "amount": it.amount, "creditable": it.is_creditable()});
            let rows = Vec::from_iter(batch.rows.iter().map(row));
            json!({"rows": rows, "chains": batch.chains, "cursor": batch.cursor, "rewound": batch.is_rewound})
        }));
    }
    let max_age = case["max_age_ms"].as_u64().map_or(DEFAULT_MAX_AGE, Duration::from_millis);
    verifier.check_age(case["now_ms"].as_u64().unwrap(), max_age)
}

fn vectors() -> Value {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/client/books.json");
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

#[test]
fn an_own_payment_is_found_as_in_the_vectors() {
    let file = vectors();
    let mut rows = Vec::new();
    for name in list(&file["own_payments"]["pages"]) {
        let text = file["pages"][name.as_str().unwrap()]["page"].as_str().unwrap();
        rows.extend(BooksPage::decode(text.as_bytes()).unwrap().rows);
    }

    for case in list(&file["own_payments"]["cases"]) {
        let found = own_payment_in(rows.clone(), case["row_id"].as_str().unwrap());
        assert_eq!(json!(found), case["row"], "{}", case["name"]);
    }
}

#[test]
fn the_reader_passes_the_vectors() {
    let file = vectors();
    for case in list(&file["cases"]) {
        let (mut calls, mut batches) = (Vec::new(), Vec::new());
        let error = read(&file["pages"], case, &mut calls, &mut batches).err();
        let error = error.map(|error| match error {
            BooksError::NoWatcherKey => "no_watcher_key",
            BooksError::BadCursor => "bad_cursor",
            BooksError::BadSignature => "bad_signature",
            BooksError::OtherCluster => "other_cluster",
            BooksError::SkippedPage { .. } => "skipped_page",
            BooksError::UnknownFormat => "unknown_format",
            BooksError::OtherBook { .. } => "other_book",
            BooksError::Stale { .. } => "stale_books",
            BooksError::FuturePage { .. } => "future_page",
            BooksError::MissingPage { .. } => "missing_page",
            BooksError::OwnPayment { .. } => "own_payment",
            BooksError::UnknownPayment | BooksError::Call(_) => panic!("{error}"),
        });
        let name = &case["name"];
        assert_eq!(error, case["error"].as_str(), "{name}");
        assert_eq!(json!(batches), case["batches"], "{name}");
        assert!(list(&case["calls"]).map(|call| bytes(&call["after"])).eq(calls), "{name}");
    }
}

/// A seeded xorshift generator.
struct Random(usize);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.checked_rem(bound).unwrap_or_default()
    }
}

/// One branch of a book.
#[derive(Clone, Default)]
struct Branch(Vec<(PageHash, BooksPage, SignedPage)>);

impl Branch {
    /// Adds a page with the first deposits, numbered below `total`, that the branch lacks.
    fn add_page(&mut self, key: &SigningKey, total: usize, most: usize, now_ms: u64) {
        let mut page = match self.0.last() {
            Some((hash, page, _)) => page.next(*hash, now_ms),
            None => {
                BooksPage::first(CLUSTER.to_owned(), "watcher".to_owned(), "0".repeat(32), now_ms)
            }
        };
        page.rows.extend((self.deposits()..total).take(most).map(|number| {
            let mut row = Row::default();
            (row.id, row.kind) = (format!("{number:064x}"), RowKind::Deposit);
            row.amount = SignedAmount::parse("1").unwrap();
            row
        }));
        let hash = PageHash::of(&page.encode());
        let signature = key.sign(&hash.to_bytes()).to_vec().into();
        let signed = SignedPage { page: page.encode().into(), signature };
        self.0.push((hash, page, signed));
    }

    fn deposits(&self) -> usize {
        self.0.iter().map(|(_, page, _)| page.rows.len()).sum()
    }

    fn answer(&self, after: &[u8], limit: usize) -> Option<SignedPages> {
        let mut pages = self.0.iter();
        if !after.is_empty() {
            pages.find(|(hash, ..)| hash.to_bytes() == after)?;
        }
        let listed = pages.by_ref().take(limit).map(|(.., signed)| signed.clone()).collect();
        Some(SignedPages { pages: listed, has_more: pages.next().is_some() })
    }
}

/// Answers from any branch, and in a third of the calls also tampers with the answer.
fn hostile_answer(random: &mut Random, branches: &[Branch], after: &[u8]) -> Option<SignedPages> {
    let branch = &branches[random.below(branches.len())];
    let mut answer = branch.answer(after, random.below(200))?;
    let at = random.below(answer.pages.len());
    match (random.below(15), answer.pages.get_mut(at)) {
        (0, _) => return None,
        (1, _) => answer.has_more ^= true,
        (2, Some(_)) => drop(answer.pages.remove(at)),
        (3, Some(signed)) => {
            let text = String::from_utf8_lossy(&signed.page);
            signed.page = text.replace(r#""id":"0"#, r#""id":"f"#).into();
        }
        (4, _) => answer = branch.answer(&[], 200)?,
        _ => (),
    }
    Some(answer)
}

/// A backend's database.
#[derive(Default)]
struct Backend {
    credits: BTreeMap<String, SignedAmount>,
    cursor: Option<String>,
    rewinds: usize,
}

impl Backend {
    /// Makes one pass, and crashes instead of storing a batch if it has stored `lifetime` of them.
    fn credit(
        &mut self,
        key: &SigningKey,
        lifetime: usize,
        mut list_pages: impl FnMut(&[u8]) -> Option<SignedPages>,
    ) -> Result<(), BooksError> {
        let keys = [key.verifying_key().to_bytes()];
        let mut verifier = PageVerifier::new(CLUSTER, &keys, self.cursor.as_deref())?;
        let mut commits = 0..lifetime;
        while let Some(query) = verifier.query() {
            let Some(batch) = verifier.accept(list_pages(&query.after).as_ref())? else { continue };
            if commits.next().is_none() {
                break;
            }
            for row in batch.rows.into_iter().filter(Row::is_creditable) {
                self.credits.entry(row.id).or_insert(row.amount);
            }
            self.cursor = Some(batch.cursor);
            self.rewinds = self.rewinds.saturating_add(batch.is_rewound.into());
        }
        Ok(())
    }
}

#[test]
fn a_backend_credits_each_deposit_once_despite_forks_lies_and_crashes() {
    let (key, mut random) = (SigningKey::from_bytes(&[1; 32]), Random(1));
    let (mut branches, mut backend) = (vec![Branch::default()], Backend::default());
    let (mut deposits, mut refusals) = (0, 0);
    for now_ms in 1..=700 {
        deposits += random.below(2);
        if random.below(70) == 0 {
            // A restored watcher books its newest deposits again, in other pages.
            let mut restored = branches.last().unwrap().clone();
            restored.0.truncate(restored.0.len().saturating_sub(random.below(30)).max(1));
            branches.push(restored);
        }
        branches.last_mut().unwrap().add_page(&key, deposits, random.below(4), now_ms);
        if now_ms % 5 == 0 {
            let (lifetime, recent) = (random.below(4), &branches[branches.len() / 2..]);
            let hostile = |after: &[u8]| hostile_answer(&mut random, recent, after);
            refusals += usize::from(backend.credit(&key, lifetime, hostile).is_err());
            let has_no_gap =
                backend.credits.keys().zip(0..).all(|(id, n)| *id == format!("{n:064x}"));
            assert!(has_no_gap, "a deposit was forged or skipped at {now_ms}");
        }
    }
    let current = branches.last_mut().unwrap();
    current.add_page(&key, deposits, usize::MAX, 701);
    backend.credit(&key, usize::MAX, |after| current.answer(after, 100)).unwrap();
    let total: SignedAmount = backend.credits.values().copied().sum();
    assert_eq!(total.to_string(), deposits.to_string());
    assert!(backend.credits.keys().eq(current.0.iter().flat_map(|it| &it.1.rows).map(|it| &it.id)));
    assert!(refusals > 5 && backend.rewinds > 5, "{refusals}, {}", backend.rewinds);
}
