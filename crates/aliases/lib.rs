//! A package of Quorate under its first name.

pub use renamed::*;
