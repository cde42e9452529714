//! UniFFI's generator, in the version of the lock file.

fn main() {
    uniffi::uniffi_bindgen_main();
}
