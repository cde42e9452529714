//! Merges the entries of several audit logs in time order.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use quorate_audit::{Origin, Query, Trust};
use sha2::{Digest as _, Sha256};

use super::{
    entries::{self, CollectedEntry, MAX_ENTRIES},
    manifest::{MANIFEST, Manifest},
};
use crate::{Error, open_log};

/// Time, log, index and hash. Two different entries at one log index are both kept, as evidence of
/// a fork.
type EntryKey = (u64, Origin, u64, [u8; 32]);

/// Returns the entries of bundles and logs that match the query's period and request. Times come
/// from each service's own clock.
///
/// # Errors
/// A source is damaged, or too many entries match.
pub fn merge(
    sources: &[PathBuf],
    query: &Query,
    trust: &Trust,
) -> Result<Vec<CollectedEntry>, Error> {
    let mut all = BTreeMap::<EntryKey, CollectedEntry>::new();
    let mut take = |found: CollectedEntry| {
        let at_ms = found.entry.at_ms;
        if query.since_ms.is_some_and(|since| at_ms < since)
            || query.until_ms.is_some_and(|until| at_ms >= until)
            || query.request.is_some_and(|id| found.entry.request != Some(id))
        {
            return Ok(());
        }
        if all.len() >= MAX_ENTRIES {
            return Err(Error::invalid(format_args!("there are more than {MAX_ENTRIES} entries"))
                .hint("narrow it with --since, --until or --request"));
        }

        let hash = Sha256::digest(found.entry.to_bytes()).into();
        let is_proven = found.is_proven;
        let key = (at_ms, found.origin.clone(), found.index, hash);
        all.entry(key).or_insert(found).is_proven |= is_proven;
        Ok(())
    };

    for source in sources {
        if source.join(MANIFEST).symlink_metadata().is_ok() {
            Manifest::check(source)?;
            entries::read(source, trust, &mut take)?;
        } else {
            read_log(source, query, trust, &mut take)?;
        }
    }
    Ok(all.into_values().collect())
}

fn read_log(
    dir: &Path,
    query: &Query,
    trust: &Trust,
    mut take: impl FnMut(CollectedEntry) -> Result<(), Error>,
) -> Result<(), Error> {
    let log = open_log(dir).map_err(|error| {
        error.hint("pass a bundle-N directory, or the `audit` directory next to a node's or coordinator's store")
    })?;
    let damaged = |e: quorate_audit::Error| Error::invalid_file(dir, e);

    // All entries from the reader are under one root, so a verified checkpoint proves every entry
    // below its size.
    let mut proven_size = 0;
    for record in log.search(query.clone()) {
        let record = record.map_err(damaged)?;
        if record.index >= proven_size {
            let proof = log.prove(record.index).map_err(damaged)?;
            proven_size = proof.verify(trust).map_or(proven_size, |proven| proven.size);
        }
        take(CollectedEntry {
            origin: log.origin().clone(),
            index: record.index,
            is_proven: record.index < proven_size,
            entry: record.entry,
        })?;
    }
    Ok(())
}
