//! The only place where tests choose ports, for servers whose address must be known before they start or must stay the
//! same across a restart.
//!
//! Nothing else can take such a port. The range is below the one from which the system assigns ports. A process owns a
//! block of the range while it holds the UDP port at the block's start, and it hands out each port once. The scripts
//! in `tests/compat` have the range above this one.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket},
    ops::Range,
};

use tidemark_system::Mutex;

const PORTS: Range<u16> = 10_000..25_000;
const BLOCK_PORTS: u16 = 250;

/// The blocks of this process, and the unused ports of the last one.
static OWNED: Mutex<(Vec<UdpSocket>, Range<u16>)> = Mutex::new((Vec::new(), 0..0));

/// Returns consecutive ports that no test on this machine has or will be given while this process runs.
///
/// # Panics
/// If too few ports are free.
pub fn free_ports(count: u16) -> Vec<u16> {
    let (blocks, unused) = &mut *OWNED.lock();
    loop {
        if unused.len() < count.into() {
            let mut starts = PORTS.step_by(BLOCK_PORTS.into());
            let claimed = starts.find_map(|start| Some((UdpSocket::bind((Ipv4Addr::LOCALHOST, start)).ok()?, start)));
            let (claim, start) = claimed.expect("a free block of ports");
            blocks.push(claim);
            *unused = start..start + BLOCK_PORTS;
        }
        let ports: Vec<_> = unused.take(count.into()).collect();
        // A program that is not a test may listen there. A trial bind would stay open in any child that is being forked.
        if ports.iter().all(|port| TcpStream::connect((Ipv4Addr::LOCALHOST, *port)).is_err()) {
            return ports;
        }
    }
}

/// Returns a loopback address with such a port.
pub fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_ports(1)[0]).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_port_is_given_twice_or_from_the_block_of_another_process() {
        let mut starts = PORTS.step_by(BLOCK_PORTS.into());
        let (_claim, start) =
            starts.find_map(|start| Some((UdpSocket::bind(("127.0.0.1", start)).ok()?, start))).unwrap();
        let mut ports: Vec<_> = (0..20).flat_map(|_| free_ports(30)).collect();
        assert!(ports.iter().all(|port| !(start..start + BLOCK_PORTS).contains(port)));
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 600);
    }
}
