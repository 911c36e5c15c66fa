//! One connection of the proxy. Signed headers pass unchanged.

use std::{
    io::{self, BufRead, BufReader, ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use tidemark_store::SharedStore;
use tidemark_system::Mutex;

use super::proxy::{Fault, Kind, Request, State};
use crate::block_on;

pub(super) struct Relay {
    pub server: SocketAddr,
    /// The same bucket without the proxy.
    pub store: SharedStore,
    pub state: Mutex<State>,
}

impl Relay {
    /// Returns when the connection is to be closed.
    pub fn serve(&self, mut client: &TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        let mut input = BufReader::new(client);
        loop {
            let head = read_head(&mut input)?;
            let mut body = vec![0; length(&head).unwrap_or(0)];
            input.read_exact(&mut body)?;
            let mut state = self.state.lock();
            if state.is_stopped {
                return Ok(());
            }
            let request = self.describe(&head, state.requests.len());
            state.requests.push(request.clone());
            let (rule, rule_changes, delay) = (state.rule.clone(), state.rule_changes, state.delay);
            drop(state);
            std::thread::sleep(delay);
            match rule.and_then(|rule| rule(&request)) {
                Some(Fault::Hang) => return self.hang(client, rule_changes),
                Some(Fault::HangAfter) => {
                    return self.forward(&head, &body).and_then(|_| self.hang(client, rule_changes));
                }
                Some(Fault::LoseAnswer) => return self.forward(&head, &body).map(drop),
                Some(Fault::Unavailable) => refuse(client, 503, "SlowDown")?,
                Some(Fault::Forbidden) => refuse(client, 403, "AccessDenied")?,
                fault => {
                    // The signature covers the condition, so the object goes instead of the header.
                    if fault == Some(Fault::IgnoreCondition) && request.is_conditional {
                        block_on(self.store.delete(&request.name)).unwrap();
                    }
                    let (head, answer) = self.forward(&head, &body)?;
                    client.write_all(format!("{head}\r\n").as_bytes())?;
                    if fault == Some(Fault::CutBody) {
                        return self.copy(answer.take(length(&head).unwrap_or(2) as u64 / 2), client);
                    }
                    self.copy_body(&head, answer, client)?;
                }
            }
        }
    }

    fn describe(&self, head: &str, number: usize) -> Request {
        let mut words = head.split(' ');
        let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let kind = match method {
            "PUT" => Kind::Put,
            "DELETE" => Kind::Delete,
            _ if target.contains("list-type=") => Kind::List,
            _ => Kind::Get,
        };
        let prefix = self.store.url().replace("s3://", "/") + "/";
        let name = target.strip_prefix(&prefix).unwrap_or_default().to_owned();
        let is_conditional = header(head, "if-none-match").is_some();
        Request { number, kind, name, is_conditional, bytes: length(head).unwrap_or(0) }
    }

    /// Returns the head of the answer, and the connection with its body.
    fn forward(&self, head: &str, body: &[u8]) -> io::Result<(String, BufReader<TcpStream>)> {
        let mut server = TcpStream::connect(self.server)?;
        server.set_nodelay(true)?;
        server.write_all(format!("{head}Connection: close\r\n\r\n").as_bytes())?;
        // A server may refuse a request before it has read the body.
        let _ = server.write_all(body);
        let mut answer = BufReader::with_capacity(256 << 10, server);
        Ok((read_head(&mut answer)?, answer))
    }

    /// SeaweedFS sometimes leaves the connection open, so the end of the body must come from its own framing.
    fn copy_body(&self, head: &str, mut answer: impl BufRead, mut client: &TcpStream) -> io::Result<()> {
        if header(head, "transfer-encoding").is_none() {
            return self.copy(answer.take(length(head).unwrap_or(0) as u64), client);
        }
        loop {
            let mut line = String::new();
            answer.read_line(&mut line)?;
            let bytes = u64::from_str_radix(line.trim(), 16).map_err(io::Error::other)?;
            client.write_all(line.as_bytes())?;
            self.copy(answer.by_ref().take(bytes + 2), client)?;
            if bytes == 0 {
                return Ok(());
            }
        }
    }

    fn copy(&self, mut answer: io::Take<impl BufRead>, mut client: &TcpStream) -> io::Result<()> {
        while let piece @ [_, ..] = answer.fill_buf()? {
            let bytes = piece.len();
            self.state.lock().answered_bytes += bytes as u64;
            client.write_all(piece)?;
            answer.consume(bytes);
        }
        if answer.limit() == 0 { Ok(()) } else { Err(ErrorKind::UnexpectedEof.into()) }
    }

    fn hang(&self, client: &TcpStream, rule_changes: u64) -> io::Result<()> {
        client.set_read_timeout(Some(Duration::from_millis(20)))?;
        self.state.lock().hanging += 1;
        let is_silent = |error: io::Error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted);
        while client.peek(&mut [0]).is_err_and(is_silent) && self.state.lock().rule_changes == rule_changes {}
        self.state.lock().hanging -= 1;
        Ok(())
    }
}

/// Reads the first line and the headers, without `Connection` and the empty line.
fn read_head(input: &mut impl BufRead) -> io::Result<String> {
    let mut head = String::new();
    for line in input.lines() {
        match line? {
            line if line.is_empty() => return Ok(head),
            line if header(&line, "connection").is_some() => {}
            line => head += &(line + "\r\n"),
        }
    }
    Err(ErrorKind::UnexpectedEof.into())
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

fn length(head: &str) -> Option<usize> {
    header(head, "content-length")?.parse().ok()
}

fn refuse(mut client: &TcpStream, status: u16, code: &str) -> io::Result<()> {
    let body = format!("<Error><Code>{code}</Code></Error>");
    client.write_all(format!("HTTP/1.1 {status} {code}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
}
