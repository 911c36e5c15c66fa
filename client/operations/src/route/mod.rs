//! Adds and describes routes.

mod add;
mod cautions;
mod describe;
mod start;

pub use add::{add, with_query};
pub use cautions::cautions;
pub use describe::describe_all;
pub use start::{end_of_window, newest_row_ms, set_start, starts};
