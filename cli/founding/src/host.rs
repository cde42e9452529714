//! A party's steps on its own host: it creates its keys, checks and accepts a cluster, and renews
//! its certificate.

mod dir;
mod offer;
mod party;
mod renew;
mod review;
mod unfinished;

pub use self::{
    dir::HostDir,
    offer::{AllowedChanges, NextStep, Offer},
    party::NewParty,
    renew::{RenewalRequest, RenewingHolder, Replacement},
    review::{OwnParty, Review, ReviewedDir},
    unfinished::Unfinished,
};
