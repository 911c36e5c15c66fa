//! Routes. `runner` runs one and tries again after failures. A route that copies single records uses the data path of
//! `relay`. Any other is `computed` from its `input`, and stores a `checkpoint` with its `rows`.

mod checkpoint;
mod computed;
mod input;
mod rows;
mod runner;

pub use input::RouteInput;
pub use runner::{RouteConfig, RouteProgress, RouteStatus, run_route, run_route_as_job};
