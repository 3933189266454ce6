//! The page, over real connections to a simulated cluster. `browser` adds Chromium.

mod access;
mod browser;
mod client;
mod content;
mod fleet;
mod stage;
