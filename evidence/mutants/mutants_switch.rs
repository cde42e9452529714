//! The switch that mutants.py adds to its copy of a crate. `MUTANT` selects the active mutant; if
//! it is unset, the mutants that are reached are appended to the file `MUTANT_TRACE`.

use std::io::Write;
use std::iter::{Chain, Flatten};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static ACTIVE: LazyLock<Option<usize>> =
    LazyLock::new(|| std::env::var("MUTANT").ok()?.parse().ok());
static NOTED: [[AtomicBool; 3]; 1 << 14] =
    [const { [const { AtomicBool::new(false) }; 3] }; 1 << 14];

#[cold]
fn note(mutant: usize, event: usize) {
    NOTED[mutant][event].store(true, Relaxed);
    if let Ok(path) = std::env::var("MUTANT_TRACE") {
        let mut file = std::fs::File::options().append(true).open(path).unwrap();
        file.write_all(format!("{mutant} {event}\n").as_bytes()).unwrap();
    }
}

/// Whether `mutant` is on.
#[inline]
pub fn on(mutant: usize) -> bool {
    #[cold]
    fn ask(mutant: usize) -> bool {
        if *ACTIVE != Some(mutant) {
            note(mutant, 2);
        }
        *ACTIVE == Some(mutant)
    }
    !NOTED[mutant][2].load(Relaxed) && ask(mutant)
}

/// Records a condition's outcome: a test that sees the rare outcome is likely to catch its mutants.
#[inline(never)]
pub fn saw(mutants: &[usize], outcome: bool) -> bool {
    for &mutant in mutants {
        if !NOTED[mutant][usize::from(outcome)].load(Relaxed) {
            note(mutant, usize::from(outcome));
        }
    }
    outcome
}

type Maybe<I> = Flatten<std::option::IntoIter<I>>;

/// One type for two iterators, as `impl Iterator` demands.
pub fn either<I: Iterator>(
    original: I,
    mutant: Option<Vec<I::Item>>,
) -> Chain<Maybe<I>, Maybe<Vec<I::Item>>> {
    let original = mutant.is_none().then_some(original);
    original.into_iter().flatten().chain(mutant.into_iter().flatten())
}
