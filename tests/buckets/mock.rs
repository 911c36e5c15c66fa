//! A web server on loopback with fixed answers. It plays a bucket, or a service that hands out keys.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpListener},
    sync::Arc,
};

use rustls::{ServerConfig, ServerConnection, StreamOwned};
use tidemark_system::Mutex;

pub struct Mock {
    pub address: SocketAddr,
    heads: Arc<Mutex<Vec<String>>>,
}

/// Returns a whole response. Headers may follow the status.
pub fn response(status: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

pub fn refusal(status: &str, code: &str) -> String {
    response(status, &format!("<Error><Code>{code}</Code></Error>"))
}

impl Mock {
    /// `answer` gets the head of each request.
    pub fn start(tls: Option<Arc<ServerConfig>>, answer: impl Fn(&str) -> String + Send + 'static) -> Self {
        Self::with_bodies(tls, move |head, _| answer(head).into())
    }

    /// `answer` also gets the body.
    pub fn with_bodies(
        tls: Option<Arc<ServerConfig>>,
        answer: impl Fn(&str, Vec<u8>) -> Vec<u8> + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self { address: listener.local_addr().unwrap(), heads: Arc::default() };
        let heads = mock.heads.clone();
        let answer = move |head: &str, body| {
            heads.lock().push(head.to_owned());
            answer(head, body)
        };
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let _ = match tls.clone() {
                    Some(tls) => serve(StreamOwned::new(ServerConnection::new(tls).unwrap(), socket), &answer),
                    None => serve(socket, &answer),
                };
            }
        });
        mock
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns what each connection has sent before its body, also if that is nothing.
    pub fn heads(&self) -> Vec<String> {
        self.heads.lock().clone()
    }
}

fn serve(stream: impl Read + Write, answer: &impl Fn(&str, Vec<u8>) -> Vec<u8>) -> io::Result<()> {
    let mut input = BufReader::new(stream);
    let lines: Vec<_> = input.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let length = lines.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    input.read_exact(&mut body)?;
    input.get_mut().write_all(&answer(&lines.join("\n"), body))
}
