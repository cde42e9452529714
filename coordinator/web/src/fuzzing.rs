//! Private decoders, for the fuzz targets. They may change in any release.

pub use crate::{
    console::fuzzing::ListPosition,
    http::fuzzing::{Problem, Query, encode_submission, json_body, number},
};
