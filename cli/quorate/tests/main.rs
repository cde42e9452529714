//! The integration tests. They form one binary, because each further one costs a link.

mod arrows;
mod audit_guide;
mod decoders;
mod evidence;
mod help;
mod messages;
mod pages;
mod weight;
