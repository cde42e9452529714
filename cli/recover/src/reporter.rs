//! Tells the caller about a recovery while it runs. Warnings are not returned with the result,
//! because they also explain a later failure.

/// Receives the warnings, notes and progress of a recovery.
pub trait Reporter {
    /// Reports something that the user must see, such as addresses that a run leaves out.
    fn warn(&self, text: &str);

    /// Reports a choice that the user may ignore.
    fn note(&self, text: &str);

    /// Begins a slow task, which ends when the result is dropped.
    fn begin(&self, name: &str, steps: Option<u64>) -> Box<dyn Task>;
}

/// A slow task in progress.
pub trait Task {
    /// Reports that one step is done.
    fn step(&self);
}

/// Discards all reports.
#[derive(Debug)]
pub struct Silent;

impl Reporter for Silent {
    fn warn(&self, _: &str) {}

    fn note(&self, _: &str) {}

    fn begin(&self, _: &str, _: Option<u64>) -> Box<dyn Task> {
        Box::new(Self)
    }
}

impl Task for Silent {
    fn step(&self) {}
}
