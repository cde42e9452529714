//! Replaces the decoder in builds without the feature `bitcoin`.

/// The refusal of every Bitcoin transaction in this build.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this program was built without the feature `bitcoin`")]
#[non_exhaustive]
pub struct BitcoinRefusal;
