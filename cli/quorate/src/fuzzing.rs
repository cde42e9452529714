//! Private decoders, for the fuzz targets. They may change in any release.

mod files;
mod sshsig;

pub use self::{files::*, sshsig::*};
pub use crate::verbs::fuzzing::*;
