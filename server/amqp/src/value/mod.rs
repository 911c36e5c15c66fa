//! AMQP's types. A [`Value`] borrows from the bytes that were read, and a [`Field`] describes what is to be written.

pub mod code;
mod decode;
mod encode;
mod text;

pub use decode::{Items, Value};
pub use encode::Field;
