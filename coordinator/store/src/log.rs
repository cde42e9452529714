//! Logging under the coordinator's released targets.
//!
//! An event's target is `coordinator::` and its module path, whichever crate has the module: log
//! lines and operators' filters contain these targets. A warning or an error that was released in
//! another module names its target. The macros otherwise equal `tracing`'s.

const ROOT: &[u8] = b"coordinator";

/// Returns a module path without the name of its crate.
const fn below_crate(module_path: &str) -> &[u8] {
    let mut path = module_path.as_bytes();
    while let [first, rest @ ..] = path
        && *first != b':'
    {
        path = rest;
    }
    path
}

/// Returns the length of a module's target.
#[must_use]
pub const fn target_len(module_path: &str) -> usize {
    ROOT.len().saturating_add(below_crate(module_path).len())
}

/// Returns a module's target. `LEN` must be its [`target_len`].
#[must_use]
pub const fn target_bytes<const LEN: usize>(module_path: &str) -> [u8; LEN] {
    let mut target = [0; LEN];
    let (root, rest) = target.split_at_mut(ROOT.len());
    root.copy_from_slice(ROOT);
    rest.copy_from_slice(below_crate(module_path));
    target
}

/// The target of the calling module, as a constant.
#[doc(hidden)]
#[macro_export]
macro_rules! log_target {
    () => {{
        const BYTES: [u8; $crate::log::target_len(module_path!())] =
            $crate::log::target_bytes(module_path!());
        const TARGET: &str = match str::from_utf8(&BYTES) {
            Ok(target) => target,
            Err(_) => module_path!(),
        };
        TARGET
    }};
}

/// Logs an event at the debug level.
#[doc(hidden)]
#[macro_export]
macro_rules! log_debug {
    (target: $($event:tt)+) => { ::tracing::debug!(target: $($event)+) };
    ($($event:tt)+) => { ::tracing::debug!(target: $crate::log_target!(), $($event)+) };
}

/// Logs an event at the info level.
#[doc(hidden)]
#[macro_export]
macro_rules! log_info {
    ($($event:tt)+) => { ::tracing::info!(target: $crate::log_target!(), $($event)+) };
}

/// Logs an event at the warn level.
#[doc(hidden)]
#[macro_export]
macro_rules! log_warn {
    (target: $($event:tt)+) => { ::tracing::warn!(target: $($event)+) };
    ($($event:tt)+) => { ::tracing::warn!(target: $crate::log_target!(), $($event)+) };
}

/// Logs an event at the error level.
#[doc(hidden)]
#[macro_export]
macro_rules! log_error {
    (target: $($event:tt)+) => { ::tracing::error!(target: $($event)+) };
    ($($event:tt)+) => { ::tracing::error!(target: $crate::log_target!(), $($event)+) };
}

pub use crate::{log_debug as debug, log_error as error, log_info as info, log_warn as warn};

#[cfg(test)]
mod tests {
    #[test]
    fn a_target_starts_with_the_released_crate_name() {
        assert_eq!(log_target!(), "coordinator::log::tests");
    }
}
