//! Makes a broker appear to have a slice for each of the first offsets of partition `t-0`. A real broker would take too long
//! to upload thousands.

use std::{io, sync::Arc};

use bytes::Bytes;
use harness::{
    Broker,
    connection::{encode_request, frame},
};
use kafka_protocol::{
    messages::{
        DescribeClusterRequest, DescribeClusterResponse, ListOffsetsRequest, ListOffsetsResponse, RequestHeader,
    },
    protocol::{Decodable, Encodable, Request},
};
use tidemark_client::{
    Client, ClientConfig, Connector,
    wire::{backup::RestoreAppendRequest, mirror, slice::Slice, tiering::*},
};
use tidemark_record::{BatchHeader, builder::sealed};
use tidemark_system::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt, DuplexStream},
    net::TcpStream,
};

/// The rows that the broker appears to have. RestoreSlices adds to them.
pub type Rows = Arc<Mutex<Vec<Slice>>>;

pub fn slice(start: i64) -> Slice {
    Slice { start, end: start + 1, bytes: 1, generation: 1, ..Slice::default() }
}

pub async fn client_with(broker: &Broker, rows: &Rows) -> Client {
    let (mut config, rows) = (ClientConfig::new([broker.kafka().to_string()]), rows.clone());
    config.connector = Connector::new(move |address| {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        tokio::spawn(serve(theirs, address, rows.clone()));
        async { Ok(ours) }
    });
    Client::connect(config).await.unwrap()
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let mut body = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut body).await?;
    Ok(body.into())
}

async fn serve(mut client: DuplexStream, address: String, rows: Rows) -> io::Result<()> {
    let mut broker = TcpStream::connect(address).await?;
    loop {
        let response = answer(&mut broker, read(&mut client).await?, &rows).await?;
        client.write_all(&frame(&response)).await?;
    }
}

async fn ask(broker: &mut TcpStream, request: &[u8]) -> io::Result<Bytes> {
    broker.write_all(&frame(request)).await?;
    read(broker).await
}

fn decode<R: Request>(mut request: Bytes) -> R {
    let version = RequestHeader::decode(&mut request, 2).unwrap().request_api_version;
    R::decode(&mut request, version).unwrap()
}

async fn answer(broker: &mut TcpStream, request: Bytes, rows: &Rows) -> io::Result<Bytes> {
    let header = RequestHeader::decode(&mut request.clone(), 1).unwrap();
    let (version, mut out) = (header.request_api_version, [&header.correlation_id.to_be_bytes()[..], &[0]].concat());
    let end = rows.lock().last().map_or(0, |last| last.end);
    let encoded = match header.request_api_key {
        DescribeClusterRequest::KEY => {
            let mut response =
                DescribeClusterResponse::decode(&mut ask(broker, &request).await?.slice(out.len()..), version).unwrap();
            response
                .unknown_tagged_fields
                .entry(mirror::TAG)
                .and_modify(|own| *own = [own.to_vec(), mirror::encode(&VERSIONS)].concat().into());
            response.encode(&mut out, version)
        }
        ListOffsetsRequest::KEY
            if decode::<ListOffsetsRequest>(request.clone()).topics[0].partitions[0].timestamp == -5 =>
        {
            let mut response =
                ListOffsetsResponse::decode(&mut ask(broker, &request).await?.slice(out.len()..), version).unwrap();
            response.topics[0].partitions[0].offset = end - 1;
            response.encode(&mut out, version)
        }
        ExportSlicesRequest::KEY => {
            let from = decode::<ExportSlicesRequest>(request).from_offset;
            let page = Vec::from_iter(rows.lock().iter().copied().filter(|row| row.end > from).take(ROWS_MAX));
            ExportSlicesResponse { rows: Slice::encode_all(&page).into(), ..Default::default() }
                .encode(&mut out, version)
        }
        RestoreSlicesRequest::KEY => {
            let RestoreSlicesRequest { backup_id, topic_id, partition, rows: page } = decode(request);
            let page = Slice::decode_all(&page).unwrap();
            // A batch without records gives the log the end that the slices would give it.
            let records = sealed(
                BatchHeader { base_offset: page[page.len() - 1].start, last_offset_delta: 0, ..BatchHeader::EMPTY },
                &[],
            );
            let append =
                RestoreAppendRequest { backup_id, topic_id, partition, expected_end: end, records, start_offset: -1 };
            ask(broker, &encode_request(&append, 0, 0)).await?;
            rows.lock().extend(page);
            RestoreSlicesResponse::default().encode(&mut out, version)
        }
        _ => return ask(broker, &request).await,
    };
    encoded.unwrap();
    Ok(out.into())
}
