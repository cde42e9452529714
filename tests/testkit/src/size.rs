//! Chooses between the quick and the full size of a test.

/// Returns whether `QUORATE_FULL_TESTS=1` asks for full sizes, as `.ci/run full-size` does.
pub fn is_full() -> bool {
    std::env::var_os("QUORATE_FULL_TESTS").is_some_and(|value| value == "1")
}

/// Returns `full` in a full run and `quick` otherwise.
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    if is_full() { full } else { quick }
}

/// Returns all cases in a full run. Otherwise returns the first, every `step`th after it, and the
/// last.
pub fn sample<T>(cases: impl IntoIterator<Item = T>, step: usize) -> Vec<T> {
    let cases = Vec::from_iter(cases);
    let (step, count) = (quick_or_full(step, 1), cases.len());
    let is_kept = |index: usize| index.is_multiple_of(step) || index + 1 == count;
    cases.into_iter().enumerate().filter(|(index, _)| is_kept(*index)).map(|it| it.1).collect()
}
