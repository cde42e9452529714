//! A package of Quorate under its original name.

pub use renamed::*;
