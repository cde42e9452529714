//! The growing end of an audit log's Merkle tree.
//!
//! Entries are stored in *bundles* of 256, and hashes in *tiles* of 256. Level 0 has the hashes of
//! the entries, and each higher level has the roots of the full tiles below. Appending needs only
//! the last, partial tile of each level and the partial bundle. A partial file has its length in
//! its name, so growth never overwrites a file that a reader uses.

use std::ops::Range;
use std::path::{Path, PathBuf};

use super::queue::Item;
use crate::merkle::{self, Hash};
use crate::tiles::{self, LEVELS, Layer, WIDTH};
use crate::{Error, Reader};

#[derive(Clone)]
pub(super) struct Head {
    /// The number of entries.
    pub(super) size: u64,
    /// The partial tile of each level, the lowest first.
    edge: Vec<Vec<Hash>>,
    /// The encoded entries of the partial bundle.
    bundle: Vec<u8>,
}

impl Head {
    pub(super) fn read(reader: &Reader) -> Result<Self, Error> {
        let tiles = reader.tiles();
        Ok(Self {
            size: reader.size(),
            edge: tiles.edge.iter().map(|tile| tile.to_vec()).collect(),
            bundle: tiles.bundle(reader.size() / WIDTH)?.0,
        })
    }

    pub(super) fn root(&self) -> Hash {
        tiles::root_of_edge(self.edge.iter().map(Vec::as_slice))
    }

    /// Checks that the partial tiles and the partial bundle are in `dir`. No log opens without them,
    /// and they are lost with any folder above them.
    pub(super) fn check_files(&self, dir: &Path) -> Result<(), Error> {
        for layer in (0..LEVELS).map(Layer::Hashes).chain([Layer::Entries]) {
            let count = layer.count(self.size);
            let width = count % WIDTH;
            let path = |width| layer.path(dir, count / WIDTH, width);
            if width > 0 && !path(width).exists() && !path(WIDTH).exists() {
                let lost = format!("{} was removed or moved while in use", path(width).display());
                return Err(Error::Lost(lost));
            }
        }
        Ok(())
    }

    /// Appends entries and returns the files that the larger tree needs. The previous tree uses
    /// none of them.
    pub(super) fn grow(&mut self, dir: &Path, items: &[Item]) -> Vec<(PathBuf, Vec<u8>)> {
        let before = self.size;
        let mut files = Vec::new();
        for item in items {
            let path = |layer: Layer| layer.path(dir, layer.count(self.size) / WIDTH, WIDTH);
            item.write_to(&mut self.bundle);

            // A tile that becomes full is written, and its root is carried to the next level.
            let mut hash = item.leaf;
            for (level, tile) in (0..LEVELS).zip(&mut self.edge) {
                tile.push(hash);
                if (tile.len() as u64) < WIDTH {
                    break;
                }
                if level == 0 {
                    files.push((path(Layer::Entries), std::mem::take(&mut self.bundle)));
                }
                hash = merkle::root(tile);
                files.push((path(Layer::Hashes(level)), std::mem::take(tile).into_flattened()));
            }
            self.size = self.size.saturating_add(1);
        }

        // Add the partial tiles and the partial bundle that have changed.
        let hashes = (0..LEVELS).zip(&self.edge);
        let hashes = hashes.map(|(level, tile)| (Layer::Hashes(level), tile.as_flattened()));
        for (layer, bytes) in hashes.chain([(Layer::Entries, self.bundle.as_slice())]) {
            let count = layer.count(self.size);
            if !bytes.is_empty() && count != layer.count(before) {
                files.push((layer.path(dir, count / WIDTH, count % WIDTH), bytes.to_vec()));
            }
        }
        files
    }
}

/// Removes the partial versions of the tiles that became full while the log grew through `sizes`.
/// Leftovers are harmless.
pub(super) fn sweep(dir: &Path, sizes: &Range<u64>) {
    for layer in (0..LEVELS).map(Layer::Hashes).chain([Layer::Entries]) {
        for n in layer.count(sizes.start) / WIDTH..layer.count(sizes.end) / WIDTH {
            let _ = std::fs::remove_dir_all(layer.partials(dir, n));
        }
    }
}
