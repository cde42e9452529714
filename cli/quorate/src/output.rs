//! Terminal output: one reply on standard output; progress, notes and errors on standard error.

use std::{
    io::{self, IsTerminal},
    ops::Range,
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};
pub(crate) use quorate_node_cli::output::{Output, Reply, printable, shell_word};

/// A progress indicator that is cleared when dropped.
#[derive(Debug)]
pub(crate) struct Progress(Option<ProgressBar>);

impl Progress {
    /// Shows a spinner on standard error, if that is a terminal and `--quiet` is not set.
    pub(crate) fn spinner(output: Output, text: &str) -> Self {
        if output.is_quiet() || !io::stderr().is_terminal() {
            return Self(None);
        }
        let bar = ProgressBar::new_spinner();
        bar.set_message(text.to_owned());
        bar.enable_steady_tick(Duration::from_millis(100));
        Self(Some(bar))
    }

    /// Shows a progress bar of `length` steps, under the same conditions as [`Self::spinner`].
    pub(crate) fn bar(output: Output, length: u64, text: &str) -> Self {
        if output.is_quiet() || !io::stderr().is_terminal() {
            return Self(None);
        }
        let bar = ProgressBar::new(length);
        if let Ok(style) = ProgressStyle::with_template("{msg} {wide_bar} {pos}/{len} {per_sec}") {
            bar.set_style(style);
        }
        bar.set_message(text.to_owned());
        Self(Some(bar))
    }

    pub(crate) fn message(&self, text: &str) {
        if let Some(bar) = &self.0 {
            bar.set_message(text.to_owned());
        }
    }

    pub(crate) fn step(&self) {
        if let Some(bar) = &self.0 {
            bar.inc(1);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.0 {
            bar.finish_and_clear();
        }
    }
}

/// The argument of [`aligned`] for a table that has only text.
pub(crate) const NO_NUMBERS: Range<usize> = 0..0;

/// Aligns a table. The columns in `numbers` are aligned to the right.
pub(crate) fn aligned(table: &[Vec<String>], numbers: Range<usize>) -> String {
    let mut widths = vec![0; table.iter().map(Vec::len).max().unwrap_or(0)];
    for row in table {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    let lines = table.iter().map(|row| {
        let cells = row.iter().zip(&widths).enumerate().map(|(column, (cell, &width))| {
            if numbers.contains(&column) {
                format!("{cell:>width$}")
            } else {
                format!("{cell:width$}")
            }
        });
        Vec::from_iter(cells).join("  ").trim_end().to_owned()
    });
    Vec::from_iter(lines).join("\n")
}
