//! The connection to the books, and the keys with which their pages are verified.

use std::path::Path;

use quorate_client::{
    Client, Error,
    books::{BooksError, BooksReader, ChainProgress, Row},
};
use quorate_founding::enrollment::PolicyFragment;
use quorate_policy::{document::Document, time::format_utc};
use zeroize::Zeroizing;

use crate::{
    args::books::WatcherKeyArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    output::Progress,
    verbs::transfer::active_policy,
};

/// The number of times that a reading from the first page starts, if the chain keeps forking.
const MAX_STARTS: usize = 3;

const KEY_HINT: &str = "--watcher-key takes the watcher's public key: 64 hexadecimal digits, the .pub file from `quorate approver keygen`, or the policy fragment from `quorate relayer init`";

/// A connection to the coordinator, with the keys that may sign pages.
pub(super) struct BooksSource {
    pub(super) client: Client,
    /// The active policy as the coordinator returns it. It gives units and labels.
    pub(super) policy: Document,
    keys: Vec<[u8; 32]>,
    /// Whether the keys are the user's, and not the policy's.
    pub(super) is_pinned: bool,
}

/// The end of a book that was verified from its first page.
pub(super) struct BookEnd {
    pub(super) cursor: String,
    pub(super) chains: Vec<ChainProgress>,
    /// The time of the newest page, if it is too old.
    pub(super) stale_since_ms: Option<u64>,
}

impl BooksSource {
    pub(super) async fn open(context: &Context, args: &WatcherKeyArgs) -> Result<Self, Fail> {
        let keys = args.watcher_keys.iter().map(|text| read_key(text));
        let mut keys = keys.collect::<Result<Vec<_>, _>>()?;
        let client = context.connect("client").await?;
        let is_pinned = !keys.is_empty();
        if is_pinned {
            let policy = active_policy(&client).await?;
            return Ok(Self { client, policy, keys, is_pinned });
        }

        let policy = confirmed_policy(&client).await?;
        keys.extend(
            policy.guardians().filter_map(|guardian| policy.guardian_key(guardian.id.as_str())),
        );
        if keys.is_empty() {
            let fail = Fail::invalid("the policy has no active guardian that could sign books");
            return Err(fail.hint("set up a watcher, or pass its key with --watcher-key"));
        }
        Ok(Self { client, policy, keys, is_pinned })
    }

    pub(super) fn reader(&self, cursor: Option<&str>) -> Result<BooksReader, Fail> {
        self.client.read_books(&self.keys, cursor).map_err(failure)
    }

    /// Adds every row of the book to a copy of `empty`, each exactly once. A fork starts it again.
    pub(super) async fn fold<T: Clone>(
        &self,
        context: &Context,
        empty: T,
        add: fn(&mut T, Row),
    ) -> Result<(T, BookEnd), Fail> {
        let _spinner = Progress::spinner(context.output, "verifying the books");
        for _ in 0..MAX_STARTS {
            // Sums credit nobody.
            let mut reader = self.reader(None)?.accept_own_payments();
            let mut sums = empty.clone();
            let mut end =
                BookEnd { cursor: String::new(), chains: Vec::new(), stale_since_ms: None };
            loop {
                match reader.next_batch().await {
                    // The sums may include rows of pages that the book no longer has.
                    Ok(Some(batch)) if batch.is_rewound => break,
                    Err(BooksError::MissingPage { .. }) => break,
                    Ok(Some(batch)) => {
                        batch.rows.into_iter().for_each(|row| add(&mut sums, row));
                        end.cursor = batch.cursor;
                        end.chains = batch.chains;
                    }
                    Ok(None) => return Ok((sums, end)),
                    Err(BooksError::Stale { issued_ms: stale_since_ms @ Some(_), .. }) => {
                        return Ok((sums, BookEnd { stale_since_ms, ..end }));
                    }
                    Err(error) => return Err(failure(error)),
                }
            }
        }

        Err(Fail::new(Exit::Unavailable, "the chain of pages forked each time that it was read")
            .hint("check that only one watcher sends pages, then run the command again"))
    }
}

/// Returns the policy that a threshold of nodes, and so an honest one, have in force. The
/// coordinator could otherwise name its own key as a guardian, and forge the books.
async fn confirmed_policy(client: &Client) -> Result<Document, Fail> {
    let text = client.confirmed_policy().await.map_err(|error| {
        Fail::from(error).hint("repeat the command, or pass the watcher's key with --watcher-key")
    })?;
    Document::parse(&text).map_err(Fail::invalid)
}

/// Converts an error of the reader. Its message has the next step; the client's hints are about
/// payments.
pub(super) fn failure(error: BooksError) -> Fail {
    match error {
        BooksError::Call(error) => error.into(),
        BooksError::OwnPayment { number, .. } => Fail::invalid(format_args!(
            "page {number} of the books credits a payment from your own wallet to a deposit address"
        ))
        .hint("stop crediting such payments by hand, as docs/guides/books.md describes under \"Upgrade a backend\", then pass --accept-own-payments"),
        error => Fail::new(Fail::from(Error::from(error.clone())).exit, error),
    }
}

/// Describes how far the books of a chain were compared with it.
pub(super) fn reconciliation(progress: Option<&ChainProgress>) -> String {
    match progress.and_then(|progress| progress.reconciled_block.zip(progress.reconciled_ms)) {
        Some((block, ms)) => format!("reconciled through {} (block {block})", format_utc(ms)),
        None => "not reconciled yet".to_owned(),
    }
}

fn read_key(text: &str) -> Result<[u8; 32], Fail> {
    if let Some(key) = from_hex(text) {
        return Ok(key);
    }
    // The file may be a secret key by mistake, so wipe it and never quote it.
    let path = Path::new(text);
    let file = bounded::read_text(path, bounded::KEY_FILE).map_err(|fail| fail.hint(KEY_HINT))?;
    let file = Zeroizing::new(file);
    if !file.contains("[[machine]]") {
        return Ok(PolicyFragment::read(path).map_err(|fail| fail.hint(KEY_HINT))?.service.key);
    }
    let key = toml_edit::Document::parse(file.as_str()).ok().and_then(|entry| {
        let machines =
            entry.get("machine")?.as_array_of_tables().filter(|machines| machines.len() == 1)?;
        from_hex(machines.get(0)?.get("key")?.as_str()?)
    });
    key.ok_or_else(|| {
        Fail::invalid(format_args!("{}: expected exactly one public key", path.display()))
            .hint(KEY_HINT)
    })
}

fn from_hex(text: &str) -> Option<[u8; 32]> {
    hex::FromHex::from_hex(text.trim()).ok()
}
