//! Interoperability with third-party implementations of the formats.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use signed_note::{Note, StandardVerifier, VerifierList};
use tlog_tiles::{Hash, HashReader, Tile};

use super::*;

/// The tree as `tlog_tiles` builds it from the entries.
#[derive(Default)]
struct Tree(Vec<Hash>);

impl HashReader for Tree {
    fn read_hashes(&self, indexes: &[u64]) -> Result<Vec<Hash>, tlog_tiles::Error> {
        let hash = |&index| self.0[usize::try_from(index).unwrap()];
        Ok(indexes.iter().map(hash).collect())
    }
}

#[tokio::test]
async fn tiles_roots_and_proofs_are_those_of_tlog_tiles() {
    let (dir, mut log) = fresh(1);
    let (mut tree, mut old) = (Tree::default(), 0);
    for size in [1, 2, 255, 256, 257, 700, 65_536, 66_000] {
        fill(&log, old..size).await;
        for n in old..size {
            let hashes = tlog_tiles::stored_hashes(n, &entry(n).to_bytes(), &tree).unwrap();
            tree.0.extend(hashes);
        }
        for tile in Tile::new_tiles(8, old, size) {
            // That crate uses the paths of Go's checksum database, which include the tile height.
            let path = tile.path().replacen("tile/8/", "tile/", 1);
            let written = fs::read(dir.path().join(&path)).unwrap();
            assert_eq!(written, tile.read_data(&tree).unwrap(), "{path}");
        }
        let reader = log.reader().unwrap();
        assert_eq!(*reader.checkpoint().root(), tlog_tiles::tree_hash(size, &tree).unwrap().0);
        for from in [1, old.max(1), size.div_ceil(3), size] {
            let theirs = tlog_tiles::prove_tree(size, from, &tree).unwrap();
            let theirs: Vec<_> = theirs.iter().map(|hash| hash.0).collect();
            assert_eq!(reader.consistency(from, size).unwrap(), theirs);

            let ours = reader.prove(from - 1).unwrap().to_string();
            let ours: Vec<_> = ours.lines().skip(3).take_while(|line| !line.is_empty()).collect();
            let theirs = tlog_tiles::prove_record(size, from - 1, &tree).unwrap();
            assert_eq!(ours, theirs.iter().map(|hash| STANDARD.encode(hash.0)).collect::<Vec<_>>());
        }
        log.close().unwrap();
        (log, old) = (open(dir.path(), 1), size);
    }
    let bundle = (256..512).flat_map(|n| {
        let bytes = entry(n).to_bytes();
        [u16::try_from(bytes.len()).unwrap().to_be_bytes().to_vec(), bytes].concat()
    });
    let tiles = dir.path().join("tile");
    assert_eq!(fs::read(tiles.join("entries/001")).unwrap(), bundle.collect::<Vec<_>>());
    for gone in ["entries/000.p", "entries/002.p", "0/001.p", "1/000.p"] {
        assert!(!tiles.join(gone).exists(), "{gone}");
    }
}

#[tokio::test]
async fn signed_note_reads_checkpoint_and_cosignature() {
    let ((dir, log), (_other, second)) = (fresh(1), fresh(2));
    fill(&log, 0..3).await;
    let verifier = StandardVerifier::new(&key(1).public().verifier_key(log.origin())).unwrap();
    let known = VerifierList::new(vec![Box::new(verifier)]);
    let note = Note::from_bytes(&fs::read(dir.path().join("checkpoint")).unwrap()).unwrap();
    assert_eq!(note.verify(&known).unwrap().0.len(), 1);
    let read = tlog_tiles::Checkpoint::from_bytes(note.text()).unwrap();
    assert_eq!((read.origin(), read.size()), (log.origin().to_string().as_str(), 3));

    let offer = log.offer(&log.checkpoint(), None).unwrap();
    let witness = audit::Witness::open(&second).unwrap();
    let cosigned = witness.cosign(&offer, &trust(), 1_679_315_147_999).unwrap();
    let cosigned = Note::from_bytes(cosigned.checkpoint().to_string().as_bytes()).unwrap();
    let (_, others) = cosigned.verify(&known).unwrap();
    let public = key(2).public().to_string();
    let public = STANDARD.decode(public.split(' ').nth(1).unwrap()).unwrap();
    let id = signed_note::key_id("quorate/c-01/node-2", &[&[4], public.as_slice()].concat());
    assert_eq!((others[0].name(), others[0].id()), ("quorate/c-01/node-2", id));
    // The message as c2sp.org/tlog-cosignature spells it.
    let message = [b"cosignature/v1\ntime 1679315147\n", note.text()].concat();
    let (time, signature) = others[0].signature().split_at(8);
    assert_eq!(time, 1_679_315_147_u64.to_be_bytes());
    let public = ed25519_dalek::VerifyingKey::try_from(public.as_slice()).unwrap();
    public.verify_strict(&message, &signature.try_into().unwrap()).unwrap();
}
