//! The hints for each kind of [`Problem`](super::Problem). The released type of the same name in the `cli`
//! library uses them too.

pub const DAMAGED: &str =
    "do not rely on this file: fetch it again as it was written, or make a new backup on the node";
pub const OTHER_CLUSTER: &str =
    "give the cluster.toml of that cluster with --cluster, or the backup of this one";
pub const WRONG_KEY: &str = "files were mixed up: look for the backup of the right key";
pub const STALE: &str =
    "use a backup of the current epoch; a node without one comes back by `quorate node replace`";
pub const OTHER_SHARING: &str =
    "stop and compare the files of all nodes: two sharings of one epoch must not exist";
pub const WRONG_RECOVERY_KEY: &str =
    "the file lists the recovery keys that open it; use one of them";
pub const NO_RECOVERY_KEY: &str = "give the file that `quorate backup keygen` or `join` wrote";
pub const WRONG_PASSPHRASE: &str = "check which passphrase this recovery key was made with";
pub const PASSPHRASE_MISSING: &str = "name the file that holds it with --passphrase";
pub const PART: &str = "compare the words with the paper, then try again";
