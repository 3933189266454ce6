//! The goals of `quorate repair` and `quorate node rejoin`.

mod components;
pub(super) mod dns;
pub(super) mod mended;
mod out_of_service;
pub(super) mod vacated;
pub(super) mod working;
