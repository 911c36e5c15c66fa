//! The clients of the HTTP benchmark. They check every response, and otherwise do as little as possible.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use harness::wait::TIMEOUT;
use rdkafka::{
    ClientConfig,
    error::RDKafkaErrorCode,
    producer::{BaseProducer, BaseRecord, Producer},
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::rig::Failure;

const CONNECTIONS: usize = 64;
const RECORD_BYTES: usize = 1024;

/// A JSON object of [`RECORD_BYTES`].
fn record() -> String {
    let start = r#"{"sensor":"roof","time":1700000000000,"t":21.5,"samples":""#;
    format!("{start}{}\"}}", "x".repeat(RECORD_BYTES - start.len() - 2))
}

fn mb_per_s(thousands: usize, started: Instant) -> f64 {
    (thousands * RECORD_BYTES) as f64 / 1e3 / started.elapsed().as_secs_f64()
}

/// Posts one record at a time on each connection. Returns the requests per second.
#[tokio::main(flavor = "current_thread")]
pub async fn post(address: SocketAddr, seconds: u64, keyed: bool) -> Result<f64, Failure> {
    let rest =
        &format!("Host: bench\r\nContent-Type: application/json\r\nContent-Length: {RECORD_BYTES}\r\n\r\n{}", record());
    let started = Instant::now();
    let connections = (0..CONNECTIONS).map(|connection| async move {
        let mut stream = tokio::net::TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (mut count, mut response) = (0_u32, Vec::with_capacity(1024));
        while started.elapsed().as_secs() < seconds {
            let key = if keyed { format!("Idempotency-Key: {connection}-{count}\r\n") } else { String::new() };
            stream.write_all(["POST /v1/streams/t/records HTTP/1.1\r\n", &key, rest].concat().as_bytes()).await?;
            response.clear();
            while !response.ends_with(b"}") && stream.read_buf(&mut response).await? > 0 {}
            check(&response)?;
            count += 1;
        }
        Ok::<_, Failure>(f64::from(count))
    });
    Ok(try_join_all(connections).await?.iter().sum::<f64>() / started.elapsed().as_secs_f64())
}

/// Uploads thousands of records as NDJSON and reads their results. Returns MB/s.
pub fn upload(address: SocketAddr, header: &str, thousands: usize) -> Result<f64, Failure> {
    let block = (record() + "\n").repeat(1000);
    let (mut stream, started) = (&TcpStream::connect(address)?, Instant::now());
    // An HTTP/1.0 response has no chunks, so its lines can be read directly.
    write!(stream, "POST /v1/streams/t/records:bulk HTTP/1.0\r\nContent-Type: application/x-ndjson\r\n")?;
    write!(stream, "{header}Content-Length: {}\r\n\r\n", block.len() * thousands)?;
    let written = std::thread::scope(|scope| {
        scope.spawn(move || (0..thousands).try_for_each(|_| stream.write_all(block.as_bytes())));
        BufReader::new(stream).lines().map_while(Result::ok).filter(|line| line.contains("\"status\":201")).count()
    });
    if written != thousands * 1000 {
        return Err(format!("the upload wrote only {written} records").into());
    }
    Ok(mb_per_s(thousands, started))
}

/// Writes the same records with librdkafka and `acks=all`. Returns MB/s.
pub fn produce(address: SocketAddr, thousands: usize) -> Result<f64, Failure> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address.to_string()).set("acks", "all").set("queue.buffering.max.kbytes", "65536");
    let producer: BaseProducer = config.create()?;
    let end = || producer.client().fetch_watermarks("t", 0, TIMEOUT).map(|(_, end)| end as usize);
    let (value, before, started) = (record(), end()?, Instant::now());
    for _ in 0..thousands * 1000 {
        while let Err((error, _)) = producer.send(BaseRecord::<(), str>::to("t").partition(0).payload(&value)) {
            if error.rdkafka_error_code() != Some(RDKafkaErrorCode::QueueFull) {
                return Err(error.into());
            }
            producer.poll(Duration::from_millis(1));
        }
    }
    while producer.in_flight_count() > 0 {
        producer.poll(Duration::from_millis(1));
    }
    let rate = mb_per_s(thousands, started);
    if end()? - before == thousands * 1000 { Ok(rate) } else { Err("the producer did not write all records".into()) }
}

/// Opens an event stream and waits for the start of the response.
pub fn open_stream(address: SocketAddr) -> Result<TcpStream, Failure> {
    let (mut stream, mut status) = (TcpStream::connect(address)?, [0; 12]);
    stream.write_all(
        b"GET /v1/streams/t/records?offset=latest HTTP/1.1\r\nHost: bench\r\nAccept: text/event-stream\r\n\r\n",
    )?;
    stream.read_exact(&mut status)?;
    check(&status).map(|()| stream)
}

fn check(response: &[u8]) -> Result<(), Failure> {
    match response.starts_with(b"HTTP/1.1 20") {
        true => Ok(()),
        false => Err(format!("unexpected response: {}", response.escape_ascii()).into()),
    }
}
