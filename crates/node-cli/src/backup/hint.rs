//! The hints for each kind of [`Problem`](super::Problem). The released type of the same name in
//! the `cli` library uses them too.

pub const DAMAGED: &str =
    "do not rely on this file: fetch an unmodified copy, or create a new backup on the node";
pub const OTHER_CLUSTER: &str =
    "pass that cluster's cluster.toml with --cluster, or use a backup of this cluster";
pub const WRONG_KEY: &str = "the files may be mixed up: find the backup of the expected key";
pub const STALE: &str =
    "use a backup of the current epoch; without one, recover the node with `quorate node replace`";
pub const OTHER_SHARING: &str =
    "stop and compare the files of all nodes: two sharings of one epoch must not exist";
pub const WRONG_RECOVERY_KEY: &str = "use one of the recovery keys that the file lists";
pub const NO_RECOVERY_KEY: &str = "pass the file that `quorate backup keygen` or `join` wrote";
pub const WRONG_PASSPHRASE: &str = "check which passphrase this recovery key was created with";
pub const PASSPHRASE_MISSING: &str = "pass the passphrase file with --passphrase";
pub const PART: &str = "compare the words with the paper, then try again";
pub const SAME_SPLIT: &str = "pass enough parts that were printed together; their headings state the same split, unless an older release printed them";
