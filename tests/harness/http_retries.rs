//! HTTP clients that retry idempotent posts and bulk uploads while a broker is killed.

use std::{
    collections::BTreeMap,
    io::{self, BufRead, BufReader, Read, Write},
    net::{Shutdown, SocketAddr, TcpStream},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    thread,
};

use rdkafka::{
    ClientConfig, Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::KafkaError,
    message::OwnedMessage,
};
use serde_json::Value;
use tidemark_system::Mutex;

use crate::{eventually, http::Http, until, wait::TIMEOUT};

/// The number of partitions that the topic `t` must have for [`write_through_failure`].
pub const PARTITIONS: i32 = 3;
const UPLOAD_LINES: usize = 6000;

/// A request whose body is sent in parts. Unlike [`Http`], it returns connection failures.
#[derive(Debug)]
pub struct Upload {
    stream: TcpStream,
    is_chunked: bool,
}

/// A response that consists of lines of JSON.
#[derive(Debug)]
pub struct Lines {
    /// The status code.
    pub status: u16,
    /// The status line and the headers, in lower case.
    pub head: String,
    /// The complete lines.
    pub lines: Vec<Value>,
    /// Whether the response ended properly.
    pub complete: bool,
}

impl Upload {
    /// Sends the head of a request. `target` is the method and the path.
    pub fn begin(address: SocketAddr, target: &str, headers: &[(&str, &str)], length: usize) -> io::Result<Self> {
        Self::begin_with(address, target, headers, Some(length))
    }

    /// Like [`Self::begin`]. Without a length, each part of the body is a chunk.
    pub fn begin_with(
        address: SocketAddr,
        target: &str,
        headers: &[(&str, &str)],
        length: Option<usize>,
    ) -> io::Result<Self> {
        let mut stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let framing =
            length.map_or("Transfer-Encoding: chunked".to_owned(), |length| format!("Content-Length: {length}"));
        let head = format!("{target} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n{framing}\r\n{headers}\r\n");
        stream.write_all(head.as_bytes())?;
        Ok(Self { stream, is_chunked: length.is_none() })
    }

    /// Sends a part of the body. A failure shows in [`Self::finish`].
    pub fn send(&mut self, part: &[u8]) {
        let _ = match self.is_chunked {
            true => self.stream.write_all(&[format!("{:x}\r\n", part.len()).as_bytes(), part, b"\r\n"].concat()),
            false => self.stream.write_all(part),
        };
    }

    /// Waits until the response begins, and returns its status. The response stays unread.
    pub fn await_response(&self) -> io::Result<u16> {
        let mut start = [0; "HTTP/1.1 200".len()];
        self.stream.peek(&mut start)?;
        String::from_utf8_lossy(&start[9..]).parse().map_err(io::Error::other)
    }

    /// Closes the sending side before the body is complete, and reads the response.
    pub fn cut_short(self) -> io::Result<Lines> {
        self.stream.shutdown(Shutdown::Write)?;
        self.receive()
    }

    /// Sends the last part of the body, and only then reads the response.
    pub fn finish(mut self, part: &[u8]) -> io::Result<Lines> {
        self.send(part);
        if !part.is_empty() {
            self.send(b"");
        }
        self.receive()
    }

    fn receive(self) -> io::Result<Lines> {
        let (mut reader, mut head, mut body) = (BufReader::new(self.stream), String::new(), Vec::new());
        while reader.read_line(&mut head)? > 2 {}
        let status =
            head.split(' ').nth(1).and_then(|status| status.parse().ok()).ok_or(io::ErrorKind::UnexpectedEof)?;
        head.make_ascii_lowercase();
        let has_length =
            |length| !head.contains("content-length") || head.contains(&format!("content-length: {length}\r"));
        let complete = match head.contains("transfer-encoding: chunked") {
            true => read_chunks(&mut reader, &mut body).is_ok(),
            false => reader.read_to_end(&mut body).is_ok_and(has_length),
        };
        let lines = body.split(|byte| *byte == b'\n').map_while(|line| serde_json::from_slice(line).ok()).collect();
        Ok(Lines { status, head, lines, complete })
    }
}

fn read_chunks(reader: &mut impl BufRead, body: &mut Vec<u8>) -> io::Result<()> {
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        match u64::from_str_radix(line.trim(), 16).map_err(io::Error::other)? {
            0 => return Ok(()),
            size => reader.take(size).read_to_end(body)?,
        };
        reader.read_line(&mut line)?;
    }
}

/// Reads all records of a topic with librdkafka.
///
/// # Panics
/// If the end of a partition is not reached in time.
pub fn consume(broker: SocketAddr, topic: &str, partitions: i32) -> Vec<OwnedMessage> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.to_string()).set("group.id", "unused").set("fetch.wait.max.ms", "10");
    let consumer: BaseConsumer =
        config.set("enable.partition.eof", "true").set("enable.auto.commit", "false").create().unwrap();
    let mut assignment = TopicPartitionList::new();
    (0..partitions).for_each(|index| assignment.add_partition_offset(topic, index, Offset::Offset(0)).unwrap());
    consumer.assign(&assignment).unwrap();
    let (mut records, mut unfinished) = (Vec::new(), Vec::from_iter(0..partitions));
    while !unfinished.is_empty() {
        match consumer.poll(TIMEOUT).expect("a record, or the end of a partition") {
            Ok(message) => records.push(message.detach()),
            Err(KafkaError::PartitionEOF(index)) => unfinished.retain(|other| *other != index),
            // librdkafka reports each failed connection to a killed broker, and recovers.
            Err(error) => eprintln!("{error}"),
        }
    }
    records
}

/// Partition and offset by value.
type Positions = BTreeMap<String, (i64, i64)>;

struct Clients {
    bridges: Mutex<Vec<SocketAddr>>,
    /// The number of clients that have had their first acknowledgement.
    started: AtomicUsize,
    recovered: AtomicBool,
}

/// Runs an upload and two posting clients against each bridge, and calls `fail` while all of them are writing. `fail`
/// returns the bridges and one broker that are running afterwards.
///
/// # Panics
/// Unless the topic `t` then holds every record exactly once, at its acknowledged position.
pub fn write_through_failure(bridges: Vec<SocketAddr>, fail: impl FnOnce() -> (Vec<SocketAddr>, SocketAddr)) {
    let count = bridges.len();
    let clients =
        &Clients { bridges: Mutex::new(bridges), started: AtomicUsize::new(0), recovered: AtomicBool::new(false) };
    let (acknowledged, broker) = thread::scope(|scope| {
        let uploads = (0..count).map(|client| scope.spawn(move || clients.upload(client)));
        let posts = (0..2 * count).map(|client| scope.spawn(move || clients.post_all(client)));
        let threads: Vec<_> = uploads.chain(posts).collect();
        clients.await_started(threads.len());
        let (bridges, broker) = fail();
        *clients.bridges.lock() = bridges;
        clients.recovered.store(true, SeqCst);
        (threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect::<Positions>(), broker)
    });
    let records = consume(broker, "t", PARTITIONS);
    for record in &records {
        let value = record.payload_view::<str>().unwrap().unwrap();
        assert_eq!(acknowledged.get(value), Some(&(record.partition().into(), record.offset())), "{value}");
    }
    assert_eq!(records.len(), acknowledged.len());
}

impl Clients {
    fn bridge(&self, client: usize) -> SocketAddr {
        let bridges = self.bridges.lock();
        bridges[client % bridges.len()]
    }

    fn await_started(&self, count: usize) {
        until("all clients are writing", || self.started.load(SeqCst) >= count);
    }

    /// Posts until after the failure, and then repeats every post.
    fn post_all(&self, client: usize) -> Positions {
        let mut posted = vec![self.post(client, 0)];
        self.started.fetch_add(1, SeqCst);
        while !self.recovered.load(SeqCst) && posted.len() < 1000 {
            posted.push(self.post(client, posted.len()));
        }
        until("the failure is over", || self.recovered.load(SeqCst));
        posted.push(self.post(client, posted.len()));
        for (number, first) in posted.iter().enumerate() {
            assert_eq!(&self.post(client, number), first);
        }
        posted.into_iter().collect()
    }

    /// Even clients use idempotency keys, and odd ones sequence numbers.
    fn post(&self, client: usize, number: usize) -> (String, (i64, i64)) {
        let (name, number) = (format!("post-{client}"), number.to_string());
        let value = format!("{name}-{number}");
        let headers =
            [("Idempotency-Key", &*value), ("Record-Key", &number), ("Producer-Id", &name), ("Producer-Seq", &number)];
        let headers = if client.is_multiple_of(2) { &headers[..1] } else { &headers[1..] };
        let found = eventually("a post is acknowledged", TIMEOUT, || {
            let request = Upload::begin(self.bridge(client), "POST /v1/streams/t/records", headers, value.len());
            let response = request.ok()?.finish(value.as_bytes()).ok()?;
            let body = response.lines.first().filter(|body| body["retryable"] != true)?;
            Some(position(body))
        });
        (value, found)
    }

    /// Sends the whole file again until it has a complete response. The first attempt cannot end before the failure.
    fn upload(&self, client: usize) -> Positions {
        let name = format!("upload-{client}");
        let line = |number| format!("{{\"key\":\"{number}\",\"value\":\"{name}-{number}\"}}\n");
        let file = (0..UPLOAD_LINES).map(line).collect::<String>().into_bytes();
        let headers = [("Content-Type", "application/vnd.tidemark.record+ndjson"), ("Producer-Id", &name)];
        let begin = || Upload::begin(self.bridge(client), "POST /v1/streams/t/records:bulk", &headers, file.len());
        let (mut first, (start, rest)) = (begin().unwrap(), file.split_at(file.len() * 3 / 4));
        first.send(start);
        let (mut http, progress) = (Http::connect(self.bridge(client)), format!("/v1/streams/t/producers/{name}"));
        until("the upload has written records", || http.get(&progress).status == 200);
        self.started.fetch_add(1, SeqCst);
        until("the failure is over", || self.recovered.load(SeqCst));
        let earlier = first.finish(rest).map_or(Vec::new(), |response| response.lines);
        let response = eventually("an upload completes", TIMEOUT, || {
            begin().ok()?.finish(&file).ok().filter(|response| response.status == 200 && response.complete)
        });
        assert_eq!(response.lines.len(), UPLOAD_LINES);
        for (earlier, later) in earlier.iter().take_while(|line| line["offset"].is_i64()).zip(&response.lines) {
            assert_eq!(position(earlier), position(later));
        }
        response.lines.iter().enumerate().map(|(number, line)| (format!("{name}-{number}"), position(line))).collect()
    }
}

fn position(result: &Value) -> (i64, i64) {
    result["partition"].as_i64().zip(result["offset"].as_i64()).unwrap_or_else(|| panic!("{result}"))
}
