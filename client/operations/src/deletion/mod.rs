//! What a deletion or a change of settings would remove. `count` asks the brokers, and `effect` and `way_back` put the
//! result into sentences for the commands, the console and managed sites.

mod count;
mod effect;
mod way_back;

pub use count::{Limits, records_beyond, records_of, settings_of};
pub use effect::Effect;
pub use way_back::{consequence, content, way_back};
