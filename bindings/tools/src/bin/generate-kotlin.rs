//! Deprecated: use `generate-native`, which takes the same arguments.

fn main() {
    uniffi::uniffi_bindgen_main();
}
