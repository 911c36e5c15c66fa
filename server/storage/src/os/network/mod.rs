//! Listeners and streams over TCP, over TLS, or inside the process.
//!
//! `net` and `transport` handle frames and limits.

mod document;
mod interruptible;
mod listener;
mod send_queue;
mod stream;
mod tls;

pub use document::{DocumentSource, read_file};
#[doc(hidden)]
pub use interruptible::{Closer, Interruptible};
pub use listener::{InProcessConnector, Listener, address_to_bind, in_process, in_process_pair, port_to_try};
pub use send_queue::SendQueue;
pub use stream::{Stream, addresses_of};
pub use tls::{ClientAuth, TlsContext, TlsSettings, TlsStream, TlsVersion, cipher_suite_names, starts_with_handshake};

#[allow(deprecated)]
pub use tls::{PemSource, TlsError};
