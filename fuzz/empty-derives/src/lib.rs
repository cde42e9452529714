//! The derives of utoipa and UniFFI, expanding to nothing. Included source files name them, but no
//! target runs their output, and both crates are slow to build.

use proc_macro::TokenStream;

macro_rules! empty_derives {
    ($($function:ident: $name:ident),*) => {$(
        #[proc_macro_derive($name, attributes(schema, uniffi))]
        pub fn $function(_: TokenStream) -> TokenStream {
            TokenStream::new()
        }
    )*};
}

empty_derives!(enumeration: Enum, error: Error, record: Record, to_schema: ToSchema);
