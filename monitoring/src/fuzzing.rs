//! Private decoders, for the fuzz targets. They may change in any release.

use crate::metrics::otlp;

/// Checks that an OTLP receiver accepted all data points.
pub fn check_otlp_response(status: u16, body: &[u8]) -> Result<(), String> {
    otlp::check_response(status, body)
}
