//! Suggestions for an unknown subcommand. They name only what the help shows.

use std::{collections::BTreeMap, ffi::OsString};

use clap::{
    Command,
    error::{ContextKind, ContextValue, ErrorKind},
};

/// Replaces clap's suggestions, which include hidden subcommands and never look inside a group.
pub(crate) fn revise(mut error: clap::Error, root: &Command, words: &[OsString]) -> clap::Error {
    let unknown = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let (ErrorKind::InvalidSubcommand, Some(unknown)) = (error.kind(), unknown) else {
        return error;
    };
    let parent = words
        .iter()
        .skip(1)
        .take_while(|word| **word != *unknown)
        .fold(root, |parent, word| parent.find_subcommand(word).unwrap_or(parent));

    let mut similar = take_suggestions(&mut error);
    let mut suggestions = paths_to(parent, &unknown);
    if unknown == "version" && parent.get_version().is_some() {
        suggestions = vec!["--version".to_owned()];
    }
    if suggestions.is_empty() {
        if similar.is_empty() {
            similar = similar_in_groups(parent, &unknown);
        }
        let shown_as = |name: String| paths_to(parent, &name).into_iter().min_by_key(String::len);
        suggestions = similar.into_iter().filter_map(shown_as).collect();
    }

    if !suggestions.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(suggestions));
    }
    error
}

fn take_suggestions(error: &mut clap::Error) -> Vec<String> {
    match error.remove(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::Strings(names)) => names,
        Some(ContextValue::String(name)) => vec![name],
        _ => Vec::new(),
    }
}

/// Returns the subcommands of `parent`'s groups whose names clap finds similar to `unknown`.
fn similar_in_groups(parent: &Command, unknown: &str) -> Vec<String> {
    let below = parent.get_subcommands().flat_map(Command::get_subcommands);
    let by_name: BTreeMap<&str, &Command> = below.map(|below| (below.get_name(), below)).collect();
    let flat = Command::new("quorate")
        .disable_help_subcommand(true)
        .subcommands(by_name.into_values().cloned());
    match flat.try_get_matches_from(["quorate", unknown]) {
        Ok(_) => Vec::new(),
        Err(mut error) => take_suggestions(&mut error),
    }
}

/// Returns the words that lead from `parent` to each shown subcommand of this name.
fn paths_to(parent: &Command, name: &str) -> Vec<String> {
    let mut paths = Vec::new();
    for below in parent.get_subcommands().filter(|below| !below.is_hide_set()) {
        let word = below.get_name();
        if word == name {
            paths.push(word.to_owned());
        }
        paths.extend(paths_to(below, name).iter().map(|rest| format!("{word} {rest}")));
    }
    paths
}
