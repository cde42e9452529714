//! Replaces the decoder in builds without the feature `ethereum`.

/// The refusal of every Ethereum transaction in this build.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this program was built without the feature `ethereum`")]
#[non_exhaustive]
pub struct Refusal;
