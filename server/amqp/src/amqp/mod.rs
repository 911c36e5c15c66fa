//! AMQP 1.0. The broker answers on the channel and with the handle that the client has chosen.

mod attach;
mod frame;
mod greeting;
mod incoming;
mod outgoing;
mod session;
mod state;
mod terminus;

pub(crate) use frame::{Frame, HEADER};
pub(crate) use greeting::greet;
pub(crate) use terminus::wish_of;
