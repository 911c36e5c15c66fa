//! The page that browsers get at `/`.

#[allow(clippy::module_inception)]
mod console;

pub(crate) use console::{page, routes};
