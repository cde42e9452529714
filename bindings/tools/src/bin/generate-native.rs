//! UniFFI's generator for Kotlin, Python and Swift, in the version of the lock file.

fn main() {
    uniffi::uniffi_bindgen_main();
}
