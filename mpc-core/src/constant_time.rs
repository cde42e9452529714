//! Markers for the constant-time check (`docs/internals/constant-time.md`).
//!
//! A marker never changes a value: it passes the value's address to the check's harness. This
//! module and every call of it exist only with `--cfg quorate_constant_time`.

use core::panic::Location;
use core::ptr;
use std::sync::OnceLock;

use subtle::{ConditionallySelectable, CtOption};

/// The harness's handler for markers.
pub static HANDLER: OnceLock<fn(&Marker)> = OnceLock::new();

/// The classification that a marker gives to a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Secrecy {
    /// The value was computed from secrets and is public from here on.
    Public,
    /// The value must still be marked as secret.
    Secret,
}

/// One call of a marker function.
#[derive(Debug)]
pub struct Marker {
    /// The value's classification.
    pub secrecy: Secrecy,
    /// The value's name. A public value's name is a key of `public-values.toml`.
    pub name: &'static str,
    /// The value's own memory, without any that it points to.
    pub memory: *const [u8],
    /// The call site.
    pub location: &'static Location<'static>,
}

/// Returns `value` as a public value.
#[track_caller]
pub(crate) fn declassified<T>(name: &'static str, mut value: T) -> T {
    mark(Secrecy::Public, name, (&raw mut value).cast(), size_of::<T>());
    value
}

/// Declares `value` public in place. A copy that the compiler keeps in a register stays secret, so
/// local variables need `declassified`.
#[track_caller]
pub fn declassify<T: ?Sized>(name: &'static str, value: &T) {
    mark(Secrecy::Public, name, ptr::from_ref(value).cast(), size_of_val(value));
}

/// Declares public whether `option` has a value. The value stays secret.
#[track_caller]
pub(crate) fn declassify_is_some<T: ConditionallySelectable + Default>(
    name: &'static str,
    option: CtOption<T>,
) -> CtOption<T> {
    CtOption::new(option.unwrap_or(T::default()), declassified(name, option.is_some()))
}

/// Fails the check unless every byte of `value` is still marked as secret.
#[track_caller]
pub fn expect_secret<T: ?Sized>(name: &'static str, value: &T) {
    mark(Secrecy::Secret, name, ptr::from_ref(value).cast(), size_of_val(value));
}

// A plain call changes the surrounding machine code least.
#[inline(never)]
#[track_caller]
fn mark(secrecy: Secrecy, name: &'static str, start: *const u8, len: usize) {
    if let Some(handler) = HANDLER.get() {
        let memory = ptr::slice_from_raw_parts(start, len);
        handler(&Marker { secrecy, name, memory, location: Location::caller() });
    }
}
