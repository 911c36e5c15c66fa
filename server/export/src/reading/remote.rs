//! Runs a read at an edge. The stream has one frame with the request, and then one for each item the other way. A frame
//! has its length in four bytes. A result without its last item is never taken for complete.

use std::{io, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidemark_client::{Client, ClientConfig};
use tidemark_link::{Operator, Wire};
use tidemark_query::SchemaLocation;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufWriter, WriteHalf},
    time::{Instant, timeout},
};

use super::{Item, Limits, Read, Request, Sink};
use crate::failure::Failure;

const REQUEST_BYTES_MAX: u32 = 1 << 20;
const ITEM_BYTES_MAX: u32 = 128 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Memory grows only as the bytes arrive.
async fn receive(wire: &mut (impl AsyncRead + Unpin), bytes_max: u32) -> io::Result<Bytes> {
    let (len, mut bytes) = (wire.read_u32().await?, Vec::new());
    if len > bytes_max {
        return Err(io::Error::other(format!("a message has {len} bytes, and the limit is {bytes_max}")));
    }
    let is_whole = wire.take(len.into()).read_to_end(&mut bytes).await? == len as usize;
    if is_whole { Ok(bytes.into()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Reads in this process, or at an edge of the client's cluster.
pub async fn read(
    client: Client,
    edge: Option<&str>,
    request: Request,
    schemas: Option<SchemaLocation>,
    sink: &mut dyn Sink,
) -> Result<(), Failure> {
    let Some(edge) = edge else { return Read::new(client, request, schemas, Limits::OF_COMMAND)?.run(sink).await };
    let schemas_topic = schemas.map(|location| match location {
        SchemaLocation::Topic(topic) => Ok(topic),
        SchemaLocation::Registry(_) => Err(Failure::new("the core cannot make an edge ask a schema registry").next(
            "name the site's topic with --schemas-topic, and leave out --schema-registry and TIDEMARK_SCHEMA_REGISTRY",
        )),
    });
    let json = serde_json::to_vec(&(request, schemas_topic.transpose()?)).map_err(Failure::new)?;
    let operator = Operator(client);
    let mut wire = match operator.open_query(edge).await {
        Ok(wire) => wire,
        Err(error) => {
            let edges = operator.describe(Some(edge.to_owned())).await.map(|all| all.edges).unwrap_or_default();
            let is_old = edges.iter().flat_map(|one| &one.version).any(|version| version.starts_with("0.1."));
            return Err(if is_old {
                Failure::new(format!("the edge {edge} is too old to run queries"))
                    .next("upgrade it, or use `tidemark edge forward`")
            } else {
                error.into()
            });
        }
    };
    let broken = |cause: io::Error| {
        Failure::new(format!("the result is incomplete, because the stream from {edge} has ended: {cause}")).next(
            format!(
                "`tidemark edge status {edge}` shows its link; the stream also ends with your permission or your login"
            ),
        )
    };
    wire.write_all(&[&(json.len() as u32).to_be_bytes()[..], &json].concat()).await.map_err(broken)?;
    wire.flush().await.map_err(broken)?;
    loop {
        match Item::decode(&receive(&mut wire, ITEM_BYTES_MAX).await.map_err(broken)?) {
            Some(Item::End(cause)) => {
                return cause.map_or(Ok(()), |cause| Err(Failure::new(format!("at {edge}: {cause}"))));
            }
            Some(item) => sink.put(item).await?,
            None => {
                return Err(Failure::new(format!("the edge {edge} has sent what this release cannot read"))
                    .next("upgrade this program"));
            }
        }
    }
}

struct Sender {
    wire: BufWriter<WriteHalf<Wire>>,
    progress_due: Instant,
    has_unflushed: bool,
}

impl Sink for Sender {
    fn put(&mut self, item: Item) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            match item {
                Item::Pause if !self.has_unflushed => return Ok(()),
                Item::Progress(..) | Item::Sampled(_) if Instant::now() < self.progress_due => return Ok(()),
                Item::Progress(..) | Item::Sampled(_) => self.progress_due = Instant::now() + PROGRESS_INTERVAL,
                _ => {}
            }
            let bytes = item.encode();
            self.wire.write_u32(bytes.len() as u32).await?;
            self.wire.write_all(&bytes).await?;
            self.has_unflushed = matches!(item, Item::Record(..) | Item::Piece(_));
            if !self.has_unflushed {
                self.wire.flush().await?;
            }
            Ok(())
        })
    }
}

/// Answers one request at an edge, through a client with the permissions of the one who asks.
pub async fn serve(wire: Wire, client: ClientConfig) {
    let (mut reader, writer) = tokio::io::split(wire);
    let mut sender = Sender { wire: BufWriter::new(writer), progress_due: Instant::now(), has_unflushed: false };
    let result = async {
        let frame = timeout(REQUEST_TIMEOUT, receive(&mut reader, REQUEST_BYTES_MAX)).await.map_err(Failure::new)??;
        let (request, schemas_topic): (Request, Option<String>) = serde_json::from_slice(&frame)
            .map_err(|_| Failure::new("the edge does not know this request").next("upgrade it"))?;
        let read = Read::new(
            Client::connect(client).await?,
            request,
            schemas_topic.map(SchemaLocation::Topic),
            Limits::OF_BROKER,
        )?;
        tokio::select! {
            result = read.run(&mut sender) => result,
            _ = reader.read_u8() => Err(Failure::new("the command has ended")),
        }
    };
    let cause = result.await.err().map(|failure| failure.without_commands().in_one_line());
    if sender.put(Item::End(cause)).await.is_ok() {
        // Closing first could discard the last bytes on a slow link.
        drop(reader.read_u8().await);
    }
}
