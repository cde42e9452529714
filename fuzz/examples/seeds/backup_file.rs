//! Seeds of the `backup_file` target.

use quorate_core::id::Params;
use quorate_core::testing::rng;
use quorate_fuzz::backups;
use quorate_fuzz::committee::{ADVERSARY, Key, PURPOSES};
use quorate_node_cli::backup::words;

use crate::{Seeds, named};

/// A backup file for each curve, and scripts: the offset of a change (two bytes), the new bytes,
/// and the number of bytes removed.
pub fn seeds() -> Seeds {
    let mut out =
        named([("changed-here", vec![1, 200, 1, b'x', 1]), ("cut", vec![0, 100, 0, 255])]);
    for purpose in PURPOSES {
        let file = backups::genuine(purpose);
        let verified = file.verify(backups::cluster()).expect("a genuine file");
        let opened = verified.open(backups::recovery());
        assert!(opened.is_ok(), "the file opens");
        let scheme = purpose.as_str();
        out.insert(format!("{scheme}-file"), file.render().into_bytes());
        let history = backups::history(purpose);
        let again = quorate_signer_node::fuzzing::history(&history, &backups::maker());
        assert_eq!(again.as_ref(), Some(&history));
        out.insert(format!("{scheme}-history"), history);
        let share = Key::of(purpose).share(ADVERSARY);
        let recovery = backups::recovery().public();
        let share = quorate_core::backup::create(share, &recovery, &mut rng(800));
        out.insert(format!("{scheme}-share"), share.expect("a recovery key").encode());
    }
    let params = Params::new(2, 3).expect("parameters");
    let parts = quorate_core::backup::split(backups::recovery(), params, &mut rng(801));
    let part = parts.first().expect("a part");
    let words = words::print(part).join(" ");
    out.insert("part".to_owned(), part.dangerous_to_bytes().to_vec());
    out.insert("words".to_owned(), words.into_bytes());
    out
}
