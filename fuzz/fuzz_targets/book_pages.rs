//! Pages of the books, as a coordinator sends them to a client. The client delivers only the rows of
//! an unbroken chain of pages that the watcher signed.
//!
//! The first line is the cursor. Each other line is a page after one character: `s` has it signed,
//! `l` also links it to the page before it, and any other leaves it unsigned.
#![no_main]

use std::sync::LazyLock;

use ed25519_dalek::{Signer as _, SigningKey};
use libfuzzer_sys::fuzz_target;
use quorate_client::books::RowBatch;
use quorate_client::fuzzing::{CursorHead, PageVerifier};
use quorate_proto::books::{BooksPage, PageHash};
use quorate_proto::v1::{SignedPage, SignedPages};

const CLUSTER: &str = "c-01";
static WATCHER: LazyLock<SigningKey> = LazyLock::new(|| SigningKey::from_bytes(&[1; 32]));

fuzz_target!(|bytes: &[u8]| {
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let cursor = lines.next().and_then(|it| str::from_utf8(it).ok()).filter(|it| !it.is_empty());
    let keys = [WATCHER.verifying_key().to_bytes()];
    let Ok(mut verifier) = PageVerifier::new(CLUSTER, &keys, cursor) else { return };
    let start = cursor.and_then(CursorHead::parse).map(|it| (it.number, it.hash));
    let mut answer = SignedPages { pages: Vec::new(), has_more: true };
    let mut previous = start.map(|(_, hash)| hash);
    for (mode, page) in lines.filter_map(<[u8]>::split_first) {
        let page = prepare(*mode, page, previous);
        previous = Some(PageHash::of(&page.page));
        answer.pages.push(page);
    }
    let query = verifier.query();
    match verifier.accept(Some(&answer)) {
        Ok(Some(batch)) => check_batch(&batch, start, &answer.pages),
        Ok(None) => assert!(answer.pages.is_empty()),
        Err(_) => assert_eq!(verifier.query(), query, "an error moved the cursor"),
    }
});

fn prepare(mode: u8, bytes: &[u8], previous: Option<PageHash>) -> SignedPage {
    let mut bytes = bytes.to_vec();
    if let Ok(mut page) = BooksPage::decode(&bytes) {
        assert_eq!(BooksPage::decode(&page.encode()).as_ref(), Ok(&page));
        assert!(page.rows.iter().all(|row| !row.is_creditable() || row.amount.is_positive()));
        if mode == b'l' {
            page.previous = previous;
            bytes = page.encode();
        }
    }
    let sign = || WATCHER.sign(&PageHash::of(&bytes).to_bytes()).to_bytes();
    let signature = if b"sl".contains(&mode) { sign() } else { [0; 64] };
    SignedPage { page: bytes.into(), signature: signature.to_vec().into() }
}

fn check_batch(batch: &RowBatch, mut last: Option<(u64, PageHash)>, pages: &[SignedPage]) {
    assert!(pages.last().is_some_and(|it| *it.signature != [0; 64]), "the chain is unsigned");
    let cursor = CursorHead::parse(&batch.cursor).expect("a cursor that can be read again");
    let (mut rows, mut chains) = (Vec::new(), Vec::new());
    for signed in pages {
        let page = BooksPage::decode(&signed.page).expect("a page");
        assert_eq!((page.number.checked_sub(1), page.previous), last.unzip());
        assert_eq!((page.cluster_id.as_str(), &page.book), (CLUSTER, &cursor.book));
        last = Some((page.number, PageHash::of(&signed.page)));
        rows.extend(page.rows);
        chains = page.chains;
    }
    assert_eq!(Some((cursor.number, cursor.hash)), last);
    assert_eq!((&batch.rows, &batch.chains, batch.is_rewound), (&rows, &chains, false));
}
