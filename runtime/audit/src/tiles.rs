//! Reads the tiles of c2sp.org/tlog-tiles and verifies them against the checkpoint.
//!
//! The *checkpoint* is the log's signed size and Merkle root. Entries are stored in *bundles* of
//! 256, and hashes in *tiles* of 256. Level 0 has the hashes of the entries, and each higher level
//! has the roots of the full tiles below. The last, partial tiles of all levels are the *edge*.
//!
//! Everything that is returned has been verified: the edge against the root on opening, a full tile
//! against the level above, and an entry against level 0.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::merkle::{self, Hash};
use crate::range::StoredRange;
use crate::{Checkpoint, Error, MAX_ENTRY, disk, lock};

/// The number of hashes in a full tile, and of entries in a full bundle.
pub(crate) const WIDTH: u64 = 256;
/// The number of tile levels in a tree with 64-bit indices.
pub(crate) const LEVELS: u32 = 8;
const MAX_BUNDLE: u64 = WIDTH * (MAX_ENTRY as u64 + 2);

pub(crate) type Tile = Arc<[Hash]>;

/// The folders below `tile`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Layer {
    Entries,
    Hashes(u32),
}

impl fmt::Display for Layer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entries => f.write_str("entries"),
            Self::Hashes(level) => level.fmt(f),
        }
    }
}

impl Layer {
    /// Returns the layer's number of entries or hashes in a tree of `size`.
    pub(crate) fn count(self, size: u64) -> u64 {
        match self {
            Self::Entries => size,
            Self::Hashes(level) => size.checked_shr(level.saturating_mul(8)).unwrap_or(0),
        }
    }

    /// Returns the width of tile `n` in a tree of `size`.
    fn width(self, n: u64, size: u64) -> u64 {
        let before = n.saturating_mul(WIDTH);
        self.count(size).saturating_sub(before).min(WIDTH)
    }

    /// Returns the file of tile `n`: `x001/234` for the full tile 1,234, and `x001/234.p/5` while
    /// it has five items.
    pub(crate) fn path(self, dir: &Path, n: u64, width: u64) -> PathBuf {
        if width < WIDTH {
            return self.partials(dir, n).join(width.to_string());
        }
        let mut name = format!("{:03}", n % 1000);
        let mut rest = n / 1000;
        while rest > 0 {
            name = format!("x{:03}/{name}", rest % 1000);
            rest /= 1000;
        }
        dir.join(format!("{}/{self}/{name}", disk::TILES))
    }

    /// The folder of the partial forms of tile `n`.
    pub(crate) fn partials(self, dir: &Path, n: u64) -> PathBuf {
        self.path(dir, n, WIDTH).with_extension("p")
    }
}

/// The root of a tree from its partial tiles, the lowest level first.
pub(crate) fn root_of_edge<'a>(edge: impl Iterator<Item = &'a [Hash]>) -> Hash {
    let root = edge.fold(None, |below: Option<Hash>, tile| {
        let hashes = [tile, below.as_slice()].concat();
        (!hashes.is_empty()).then(|| merkle::root(&hashes))
    });
    root.unwrap_or_else(|| merkle::root(&[]))
}

/// Takes the next entry off a bundle.
fn next_entry<'a>(bundle: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bundle.split_first_chunk()?;
    let (entry, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
    *bundle = rest;
    Some(entry)
}

/// The entries of one bundle.
#[derive(Debug)]
pub(crate) struct Bundle(pub(crate) Vec<u8>);

impl Bundle {
    pub(crate) fn entries(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || next_entry(&mut rest))
    }
}

/// The contents of a tile or bundle file.
struct TileFile {
    path: PathBuf,
    bytes: Vec<u8>,
    /// The partial tile was removed, and this is the full tile that replaced it.
    grown: bool,
}

/// The tree of one checkpoint.
#[derive(Debug)]
pub(crate) struct Tiles {
    dir: PathBuf,
    /// The folders in which to look for tiles outside this folder's range.
    pub(crate) archives: Vec<PathBuf>,
    size: u64,
    /// The partial tile of each level.
    pub(crate) edge: Vec<Tile>,
    /// The full tile of each level that was checked last.
    checked: Mutex<BTreeMap<u32, (u64, Tile)>>,
}

impl Tiles {
    pub(crate) fn open(dir: &Path, checkpoint: &Checkpoint) -> Result<Self, Error> {
        let mut tiles = Self {
            dir: dir.to_owned(),
            archives: Vec::new(),
            size: checkpoint.size(),
            edge: Vec::new(),
            checked: Mutex::default(),
        };
        for level in 0..LEVELS {
            let hashes = tiles.read_unverified(level, tiles.partial_tile_number(level))?;
            tiles.edge.push(hashes.into());
        }

        if root_of_edge(tiles.edge.iter().map(|tile| &**tile)) == *checkpoint.root() {
            return Ok(tiles);
        }

        // Name the damaged file if it can be found, and otherwise the checkpoint.
        match tiles.blame_edge() {
            Ok(()) | Err(Error::OutOfRange { .. }) => {
                let problem = "the last tiles do not match its root";
                Err(Error::damaged(&dir.join(disk::CHECKPOINT), problem))
            }
            Err(error) => Err(error),
        }
    }

    /// The number of the partial tile of a level.
    fn partial_tile_number(&self, level: u32) -> u64 {
        Layer::Hashes(level).count(self.size) / WIDTH
    }

    fn path(&self, layer: Layer, n: u64) -> PathBuf {
        layer.path(&self.dir, n, layer.width(n, self.size))
    }

    /// For an edge that does not match the root, reports the first tile that disagrees with the
    /// level below.
    fn blame_edge(&self) -> Result<(), Error> {
        for (level, tile) in (0..LEVELS).zip(&self.edge) {
            let first = self.partial_tile_number(level).saturating_mul(WIDTH);
            let below: Vec<Hash> = match level.checked_sub(1) {
                _ if tile.is_empty() => continue,
                None => {
                    let found =
                        self.find(Layer::Entries, self.partial_tile_number(0), MAX_BUNDLE)?;
                    let bundle = Bundle(found.bytes);
                    bundle.entries().take(tile.len()).map(merkle::leaf).collect()
                }
                Some(lower) => (first..u64::MAX)
                    .take(tile.len())
                    .map(|n| Ok(merkle::root(&self.read_unverified(lower, n)?)))
                    .collect::<Result<_, Error>>()?,
            };
            if *below != **tile {
                let path = self.path(Layer::Hashes(level), self.partial_tile_number(level));
                return Err(Error::damaged(&path, "these are not the hashes that were signed"));
            }
        }
        Ok(())
    }

    /// Reads tile or bundle `n`, of at most `most` bytes. It tries the checkpoint's own file, the
    /// full file that may have replaced it, and then the archives.
    fn find(&self, layer: Layer, n: u64, most: u64) -> Result<TileFile, Error> {
        let wanted = self.path(layer, n);
        for path in [wanted.clone(), layer.path(&self.dir, n, WIDTH)] {
            if let Some(bytes) = disk::read(&path, most)? {
                let grown = path != wanted;
                return Ok(TileFile { path, bytes, grown });
            }
        }

        // Read the range again, because the log may have been archived since it was opened.
        let index = n.saturating_mul(WIDTH);
        let is_required = match layer {
            Layer::Hashes(level) if level > 0 || n == self.partial_tile_number(0) => true,
            _ => StoredRange::read(&self.dir)?
                .is_none_or(|range| (range.first..range.end.unwrap_or(u64::MAX)).contains(&index)),
        };
        if is_required {
            return Err(Error::missing(&wanted));
        }

        for path in self.archives.iter().map(|archive| layer.path(archive, n, WIDTH)) {
            if let Some(bytes) = disk::read(&path, most)? {
                return Ok(TileFile { path, bytes, grown: false });
            }
        }
        Err(Error::OutOfRange { path: self.dir.clone(), index })
    }

    fn read_unverified(&self, level: u32, n: u64) -> Result<Vec<Hash>, Error> {
        let layer = Layer::Hashes(level);
        let width = layer.width(n, self.size);
        if width == 0 {
            return Ok(Vec::new());
        }

        let found = self.find(layer, n, WIDTH * 32)?;
        let expected_hashes = if found.grown { WIDTH } else { width };
        if found.bytes.len() as u64 != expected_hashes.saturating_mul(32) {
            let problem = format!("it does not hold {expected_hashes} hashes");
            return Err(Error::damaged(&found.path, problem));
        }

        let hashes = found.bytes.as_chunks().0.iter().zip(0..width);
        Ok(hashes.map(|(hash, _)| *hash).collect())
    }

    /// Returns a tile, verified against the level above and ultimately against the edge.
    pub(crate) fn tile(&self, level: u32, n: u64) -> Result<Tile, Error> {
        let partial = self.partial_tile_number(level);
        if n > partial {
            return Err(Error::Beyond { size: self.size });
        }
        if n == partial {
            return self.edge.get(level as usize).cloned().ok_or(Error::Beyond { size: self.size });
        }

        if let Some((_, tile)) = lock(&self.checked).get(&level).filter(|(at, _)| *at == n) {
            return Ok(Arc::clone(tile));
        }

        let signed = self.root_of_hashes(level.saturating_add(1), n, 1)?;
        let tile: Tile = self.read_unverified(level, n)?.into();
        if merkle::root(&tile) != signed {
            let path = self.path(Layer::Hashes(level), n);
            return Err(Error::damaged(&path, "these are not the hashes that were signed"));
        }

        lock(&self.checked).insert(level, (n, Arc::clone(&tile)));
        Ok(tile)
    }

    /// Returns the root over `count` hashes of one tile, starting at the level's hash `first`.
    fn root_of_hashes(&self, level: u32, first: u64, count: usize) -> Result<Hash, Error> {
        let tile = self.tile(level, first / WIDTH)?;
        // A tile has 256 hashes, so the lowest byte is the offset within it.
        let [.., offset] = first.to_be_bytes();
        let hashes = tile.get(usize::from(offset)..).and_then(|rest| rest.get(..count));
        hashes.map(merkle::root).ok_or(Error::Beyond { size: self.size })
    }

    /// Returns the hash of the subtree over a range of leaves.
    pub(crate) fn hash(&self, range: Range<u64>) -> Result<Hash, Error> {
        let leaves = range.end.saturating_sub(range.start);
        if range.end > self.size {
            Err(Error::Beyond { size: self.size })
        } else if leaves == 0 {
            Ok(merkle::root(&[]))
        } else if leaves.is_power_of_two() {
            // Each level of tiles spans eight levels of the binary tree.
            let level = leaves.ilog2() / 8;
            let height = leaves.ilog2() % 8;
            let first = Layer::Hashes(level).count(range.start);
            self.root_of_hashes(level, first, 2_usize.pow(height))
        } else {
            let middle = merkle::middle(&range);
            let left = self.hash(range.start..middle)?;
            Ok(merkle::node(&left, &self.hash(middle..range.end)?))
        }
    }

    /// A bundle, each entry checked against its hash.
    pub(crate) fn bundle(&self, n: u64) -> Result<Bundle, Error> {
        let tile = self.tile(0, n)?;
        if tile.is_empty() {
            return Ok(Bundle(Vec::new()));
        }

        let TileFile { path, mut bytes, grown } = self.find(Layer::Entries, n, MAX_BUNDLE)?;
        let mut rest = bytes.as_slice();
        for (hash, index) in tile.iter().zip(n.saturating_mul(WIDTH)..u64::MAX) {
            let problem = match next_entry(&mut rest) {
                Some(entry) if merkle::leaf(entry) == *hash => continue,
                Some(_) => format!("entry {index} is not the one that was signed"),
                None => format!("entry {index} is cut short or missing"),
            };
            let entry = Some(index);
            return Err(Error::Damaged { path, entry, problem });
        }

        if !grown && !rest.is_empty() {
            return Err(Error::damaged(&path, "there is data after its last entry"));
        }
        bytes.truncate(bytes.len().saturating_sub(rest.len()));
        Ok(Bundle(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of the specification.
    #[test]
    fn large_numbers_become_folders() {
        let path = |width| Layer::Hashes(1).path(Path::new(""), 1_234_067, width);
        assert_eq!(path(256), Path::new("tile/1/x001/x234/067"));
        assert_eq!(path(17), Path::new("tile/1/x001/x234/067.p/17"));
    }
}
