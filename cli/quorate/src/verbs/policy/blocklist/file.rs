//! Reads a published address list, and names the file in any failure.

use std::path::Path;

use quorate_formats::block_list::{self, BlockListError, ParsedList};

use crate::{bounded, fail::Fail};

/// `column` selects a column or a JSON field, and `comments` is OFAC's file that continues long remarks.
pub(super) fn read(
    path: &Path,
    column: Option<&str>,
    comments: Option<&Path>,
) -> Result<ParsedList, Fail> {
    let comments = comments.map(|path| bounded::read(path, bounded::LIST_FILE)).transpose()?;
    block_list::read(path, column, comments.as_deref()).map_err(|error| match error {
        BlockListError::Read(error) => Fail::read(path, &error),
        BlockListError::Contents(cause) => {
            Fail::invalid(format_args!("{}: {cause}", path.display()))
        }
    })
}
