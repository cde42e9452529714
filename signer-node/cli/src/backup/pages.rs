//! Combines the printed pages of a recovery key.
//!
//! A *split* divides the key into M-of-N *parts*, and each page shows one part as words. A key can
//! be split more than once, and only parts of one split combine.
//!
//! A page's words identify its key but not its split, so the heading states the split. The heading
//! only orders the search and explains a failure: a result counts if it matches the key that the
//! words identify.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use quorate_core::{
    backup::{self, PartsError, RecoveryPart},
    identity::ExchangeKey,
};
use quorate_io::text;
use zeroize::Zeroizing;

use super::{Problem, words};
use crate::{disk, fail::Fail, output::Output};

const SAME_SPLIT: &str = "pass enough parts that were printed together; their headings state the same split, unless an older release printed them";

/// The most steps of one search for pages that combine. It suffices for any 14 pages.
const MAX_STEPS: usize = 1 << 14;

/// The position of the key's id in an encoded part.
const KEY_ID: std::ops::Range<usize> = 1..9;

/// A recovery key that was rebuilt from pages.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct JoinedKey {
    pub(super) key: ExchangeKey,
    /// A warning that names the pages of other splits, if there were any.
    warning: Option<String>,
}

impl JoinedKey {
    /// Prints the pages that were skipped, and returns the key.
    #[must_use]
    pub fn report(self, output: Output) -> ExchangeKey {
        if let Some(warning) = &self.warning {
            output.must_see(warning);
        }
        self.key
    }
}

struct PrintedPage<'a> {
    path: &'a Path,
    /// The id in the heading. Pages of earlier releases have none, and nor do bare words.
    split: Option<u32>,
    part: RecoveryPart,
}

/// Reconstructs a recovery key from any threshold of these pages that are of one split.
///
/// # Errors
/// A file cannot be read; [`Problem::Part`] with the file and the word; the pages are of different
/// keys, or no split has enough of them.
pub fn join(files: &[PathBuf]) -> Result<JoinedKey, Fail> {
    let pages = files.iter().map(|path| PrintedPage::read(path)).collect::<Result<Vec<_>, _>>()?;
    let all = Vec::from_iter(&pages);
    if let [first, rest @ ..] = all.as_slice()
        && let Some(other) = rest.iter().find(|page| !page.has_key_of(first))
    {
        return Err(named(
            other.path,
            PartsError::Mixed { index: other.part.index().get() }.into(),
        ));
    }

    // The pages of each stated split are searched first, and then all pages together.
    let splits: BTreeSet<u32> = pages.iter().filter_map(|page| page.split).collect();
    let of_split = |id| Vec::from_iter(pages.iter().filter(|page| page.split == Some(id)));
    let mut was_exhaustive = true;
    for candidates in splits.iter().copied().map(of_split).chain([all.clone()]) {
        let mut chosen = Vec::new();
        let mut steps_left = MAX_STEPS;
        if let Some(key) = search(&candidates, &mut chosen, &mut steps_left) {
            let others = Vec::from_iter(pages.iter().filter(|page| !page.fits(&chosen)));
            let warning = (!others.is_empty()).then(|| {
                format!("skipped {}: of another split than {}", list(&others), list(&chosen))
            });
            return Ok(JoinedKey { key, warning });
        }
        was_exhaustive &= steps_left > 0;
    }

    match combine(&all) {
        Err(few @ PartsError::TooFew { .. }) if splits.len() < 2 => {
            Err(Fail::from(Problem::Part(few.into())).hint(SAME_SPLIT))
        }
        _ if !was_exhaustive => Err(Fail::invalid(
            "the parts are from different splits of one recovery key, and too many to try every choice",
        )
        .hint("pass exactly as many pages as are needed, and exchange one at a time")),
        // Every page has a valid checksum, so none was misread.
        _ => Err(Fail::invalid(format_args!(
            "the parts are from different splits of one recovery key, which do not combine: {}",
            list(&all)
        ))
        .hint(SAME_SPLIT)),
    }
}

/// Extends `chosen` with candidates until they give the key, and leaves them there.
fn search<'a>(
    candidates: &[&'a PrintedPage<'a>],
    chosen: &mut Vec<&'a PrintedPage<'a>>,
    steps_left: &mut usize,
) -> Option<ExchangeKey> {
    match combine(chosen) {
        Err(PartsError::TooFew { .. }) => {}
        result => return result.ok(),
    }

    let mut rest = candidates;
    while let [page, later @ ..] = rest {
        rest = later;
        if chosen.iter().all(|other| other.part.index() != page.part.index()) {
            *steps_left = steps_left.checked_sub(1)?;
            chosen.push(page);
            if let Some(key) = search(later, chosen, steps_left) {
                return Some(key);
            }
            chosen.pop();
        }
    }
    None
}

fn combine(pages: &[&PrintedPage<'_>]) -> Result<ExchangeKey, PartsError> {
    // A part is a secret, and so not `Clone`.
    let copy = |page: &&PrintedPage<'_>| {
        RecoveryPart::dangerous_from_bytes(&page.part.dangerous_to_bytes())
    };
    backup::join(&Vec::from_iter(pages.iter().flat_map(copy)))
}

fn list(pages: &[&PrintedPage<'_>]) -> String {
    let describe = |page: &&PrintedPage<'_>| match page.split {
        Some(id) => format!("{} (split {id:08x})", page.path.display()),
        None => format!("{} (no split id)", page.path.display()),
    };
    Vec::from_iter(pages.iter().map(describe)).join(", ")
}

fn named(path: &Path, problem: words::PartProblem) -> Fail {
    super::shelf::named(path, Problem::Part(problem))
}

impl<'a> PrintedPage<'a> {
    fn read(path: &'a Path) -> Result<Self, Fail> {
        let bytes = Zeroizing::new(disk::read(path, disk::KEY_FILE)?);
        let text = Zeroizing::new(text::decode(&bytes).unwrap_or_else(|| {
            // The words are ASCII, so a page in a Windows code page is still legible.
            let mut ascii = String::with_capacity(bytes.len());
            ascii.extend(
                bytes.iter().map(|byte| if byte.is_ascii() { char::from(*byte) } else { ' ' }),
            );
            ascii
        }));

        let headings = text.lines().filter(|line| line.trim().eq_ignore_ascii_case("words:"));
        if headings.count() > 1 {
            let message = format!("{} has more than one page", path.display());
            return Err(Fail::invalid(message).hint("save each page in a file of its own"));
        }
        let part = words::read(&text).map_err(|problem| named(path, problem))?;

        let tokens =
            || text.split(|c: char| !c.is_alphanumeric()).filter(|token| !token.is_empty());
        let split = tokens()
            .zip(tokens().skip(1))
            .filter(|(name, id)| name.eq_ignore_ascii_case("split") && id.len() == 8)
            .find_map(|(_, id)| u32::from_str_radix(id, 16).ok());
        Ok(Self { path, split, part })
    }

    fn has_key_of(&self, other: &Self) -> bool {
        self.part.dangerous_to_bytes().get(KEY_ID) == other.part.dangerous_to_bytes().get(KEY_ID)
    }

    /// Returns whether this page can replace one of a threshold of pages that combine.
    fn fits(&self, chosen: &[&Self]) -> bool {
        let others = chosen.iter().copied().filter(|other| other.part.index() != self.part.index());
        combine(&Vec::from_iter([self].into_iter().chain(others).take(chosen.len()))).is_ok()
    }
}
