//! Small servers for the tests: a load balancer that can fall silent, an HTTP proxy, and a service.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicUsize, Ordering::SeqCst},
    },
    thread,
};

use harness::wait::TIMEOUT;

/// Serves each connection in a thread of its own, until the process ends.
pub fn serve(handle: impl Fn(TcpStream) -> io::Result<()> + Send + Sync + 'static) -> SocketAddr {
    let (listener, handle) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(handle));
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for (stream, handle) in listener.incoming().flatten().zip(std::iter::repeat(handle)) {
            thread::spawn(move || handle(stream));
        }
    });
    address
}

/// Copies in both directions. Each piece uses up one of `pieces`, and is dropped if none is left.
fn connect(one: &TcpStream, other: &TcpStream, pieces: &AtomicI64) {
    let copy = |mut from: &TcpStream, mut to: &TcpStream| {
        let mut buffer = [0; 1 << 14];
        _ = to.set_nodelay(true);
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            if pieces.fetch_sub(1, SeqCst) > 0 {
                _ = to.write_all(&buffer[..len]);
            }
        }
        _ = to.shutdown(Shutdown::Both);
    };
    thread::scope(|scope| {
        scope.spawn(|| copy(one, other));
        copy(other, one);
    });
}

pub struct Balancer {
    pub address: SocketAddr,
    /// How many more pieces pass.
    pub pieces: Arc<AtomicI64>,
    pub connections: Arc<AtomicUsize>,
}

impl Balancer {
    /// Gives the connections to the targets in turn, also to those that are down.
    pub fn start(targets: Vec<SocketAddr>) -> Self {
        let (pieces, connections) = (Arc::new(AtomicI64::new(i64::MAX)), Arc::new(AtomicUsize::new(0)));
        let (left, count) = (pieces.clone(), connections.clone());
        let address = serve(move |client| {
            TcpStream::connect(targets[count.fetch_add(1, SeqCst) % targets.len()])
                .map(|target| connect(&client, &target, &left))
        });
        Self { address, pieces, connections }
    }
}

/// Starts a proxy that leads `core.invalid:7443` to `target` for the login `user:p@ss`.
pub fn proxy(target: SocketAddr) -> SocketAddr {
    serve(move |mut client| {
        let head: Vec<String> =
            BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let has = |line: &str| head.iter().any(|own| own.eq_ignore_ascii_case(line));
        if !has("CONNECT core.invalid:7443 HTTP/1.1") || !has("Proxy-Authorization: Basic dXNlcjpwQHNz") {
            return client.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n");
        }
        client.write_all(b"HTTP/1.0 200 Connection established\r\nVia: test\r\n\r\n")?;
        TcpStream::connect(target).map(|target| connect(&client, &target, &AtomicI64::new(i64::MAX)))
    })
}

/// Starts a service that sends one letter, and then returns what it gets.
pub fn echo(letter: u8) -> SocketAddr {
    serve(move |mut client| client.write_all(&[letter]).and_then(|()| io::copy(&mut &client, &mut &client)).map(drop))
}

/// Connects to such a service, and returns its letter.
pub fn greeted(address: SocketAddr) -> io::Result<(char, TcpStream)> {
    let (mut stream, mut letter) = (TcpStream::connect(address)?, [0]);
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.read_exact(&mut letter).map(|()| (letter[0].into(), stream))
}

#[track_caller]
pub fn assert_reset(mut stream: TcpStream) {
    assert_eq!(stream.read(&mut [0]).map_err(|error| error.kind()), Err(io::ErrorKind::ConnectionReset));
}
