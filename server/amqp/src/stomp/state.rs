//! An open connection: its sends, transactions and receipts, and its end.

use std::{
    collections::BTreeMap,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::{
    FutureExt, StreamExt,
    future::{BoxFuture, join_all},
    stream::{FuturesOrdered, FuturesUnordered},
};
use tokio::time::Instant;

use super::{
    frame::{Frame, Scanner, Version, write_error, write_frame},
    subscriptions::Subscription,
    to_message,
};
use crate::{
    connection::{Connection, NODES_MAX, PENDING_MAX, TRANSACTIONS_MAX, Wire},
    fault::{ILLEGAL, LIMIT, NO_TRANSACTION, Outcome, Result},
    links::{Sent, Transaction},
    router::OwnNode,
};

/// What a frame that waits for its result counts besides its bytes.
const OVERHEAD: usize = 1024;
/// The longest id of a receipt, a subscription, a transaction or a temporary queue.
const ID_BYTES_MAX: usize = 1024;

/// The receipt that a frame has asked for, its part of the uncommitted bytes, and its result.
type Pending = BoxFuture<'static, (Option<String>, usize, Result)>;
/// What a frame waits for, if anything.
pub(super) type Handled = Result<Option<BoxFuture<'static, Result>>>;

pub(super) struct Stomp {
    pub wire: Wire,
    pub version: Version,
    /// The ids of the messages begin with this.
    pub session: String,
    pub last_message: u64,
    /// The newest message that was not acknowledged when its subscription ended.
    pub last_abandoned: u64,
    pub subscriptions: Vec<Subscription>,
    scanner: Scanner,
    transactions: BTreeMap<String, Box<Transaction>>,
    /// The dynamic nodes, by the names that the client has given them.
    nodes: BTreeMap<String, OwnNode>,
    /// A receipt also vouches for the frames before it.
    ordered: FuturesOrdered<Pending>,
    /// The unstored messages. Their receivers may need this connection first.
    routed: FuturesUnordered<Pending>,
    has_failed: bool,
    /// The receipt of the frame that has failed.
    failed_receipt: Option<String>,
}

pub(super) fn check_id(id: &str) -> Result<String> {
    LIMIT.unless(id.len() <= ID_BYTES_MAX, "an id can have 1,024 bytes").map(|()| id.to_owned())
}

/// Reads the headers by which RabbitMQ's clients ask for a queue that ends when it is unused.
pub(super) fn unused_ms(frame: &Frame<'_>) -> Result<Option<i64>> {
    let ms = frame.number::<u32>(&["x-expires"])?.map(i64::from);
    Ok(ms.or((frame.get("auto-delete") == Some("true")).then_some(0)))
}

impl Stomp {
    pub fn new(wire: Wire, version: Version, session: String) -> Box<Self> {
        let (last_message, subscriptions, scanner, transactions, nodes, ordered, routed, has_failed, failed_receipt) =
            Default::default();
        Box::new(Self {
            wire,
            version,
            session,
            last_message,
            last_abandoned: 0,
            subscriptions,
            scanner,
            transactions,
            nodes,
            ordered,
            routed,
            has_failed,
            failed_receipt,
        })
    }

    pub async fn serve(mut self: Box<Self>) {
        let result = self.run().await;
        self.finish(result).boxed().await;
    }

    async fn finish(mut self: Box<Self>, result: Result<bool>) {
        self.close_subscriptions(!self.wire.is_stopping).await;
        (self.nodes, self.ordered, self.routed) = Default::default();
        if let Err(fault) = &result {
            write_error(fault, self.failed_receipt.as_deref(), self.version, &mut self.wire.out);
        }
        self.wire.close(result.as_ref().err()).await;
    }

    fn close_subscriptions(&mut self, is_lost: bool) -> impl Future<Output = ()> + use<> {
        self.transactions.clear();
        join_all(self.subscriptions.drain(..).map(|one| one.close(is_lost, false)).collect::<Vec<_>>()).map(drop)
    }

    fn write_receipt(&mut self, receipt: Option<String>) {
        receipt
            .into_iter()
            .for_each(|id| write_frame("RECEIPT", &[("receipt-id", id)], &[], self.version, &mut self.wire.out));
    }

    /// Returns the address for a destination. The first use of `/temp-queue/NAME` creates a dynamic node.
    pub fn resolve(&mut self, destination: &str) -> Result<String> {
        let (is_topic, client) = (destination.starts_with("/temp-topic/"), &self.wire.client);
        if !is_topic && !destination.starts_with("/temp-queue/") {
            return Ok(destination.to_owned());
        }
        LIMIT.unless(
            self.nodes.len() < NODES_MAX || self.nodes.contains_key(destination),
            "a connection can have 100 temporary destinations",
        )?;
        let node = self
            .nodes
            .entry(check_id(destination)?)
            .or_insert_with(|| client.services.router.create_node(client.flags.clone(), is_topic));
        Ok(node.address.to_string())
    }

    /// Ends a temporary destination with its last subscription.
    pub fn forget_node(&mut self, destination: &str) {
        if self.subscriptions.iter().all(|one| one.destination != destination) {
            self.nodes.remove(destination);
        }
    }

    pub fn transaction(&mut self, frame: &Frame<'_>) -> Result<Option<&mut Box<Transaction>>> {
        frame
            .get("transaction")
            .map(|id| {
                self.transactions
                    .get_mut(id)
                    .ok_or_else(|| NO_TRANSACTION.because(format!("no transaction {id} has begun")))
            })
            .transpose()
    }

    /// An unstored message takes its receipt along.
    async fn send(&mut self, frame: &Frame<'_>, receipt: &mut Option<String>) -> Handled {
        let client = self.wire.client.clone();
        let destination = self.resolve(frame.required(&["destination"])?)?;
        let is_topic = frame.get("destination-type").map(|kind| kind.eq_ignore_ascii_case("multicast"));
        let mut address = self.during(client.target(&destination, is_topic, unused_ms(frame)?)).await??;
        client.services.assume_queue(&mut address);
        let reply_to = frame.get("reply-to").map(|destination| self.resolve(destination)).transpose()?;
        let bytes = Bytes::from(to_message(frame, reply_to.as_deref(), client.services.cluster.now_ms())?);
        if self.transaction(frame)?.is_some() {
            let prepared = self.during(client.prepare(Some(&address), &bytes)).await?;
            return self
                .transaction(frame)?
                .map_or(Ok(()), |transaction| transaction.send(prepared, bytes.len()))
                .map(|()| None);
        }
        self.until(|own| own.routed.len() < PENDING_MAX).await?;
        let sent = self.during(client.send(Some(&address), &bytes, false)).await?;
        let Sent { is_stored, mut outcome } =
            if receipt.is_none() { sent.unawaited(&client, Some(address.into())) } else { sent };
        // A service must outlast a caller that has left before its reply.
        let is_told = is_stored || receipt.is_some();
        let conclude = move |outcome: Outcome| {
            client.note_outcome(&outcome, !is_told);
            if is_told { outcome.into_result() } else { Ok(()) }
        };
        // No later frame may be stored after a refusal.
        match (&mut outcome).now_or_never() {
            Some(outcome) => conclude(outcome)?,
            None if is_stored => return Ok(Some(outcome.map(conclude).boxed())),
            None => {
                let receipt = receipt.take();
                self.routed.push(outcome.map(move |outcome| (receipt, 0, conclude(outcome))).boxed());
            }
        }
        Ok(None)
    }

    async fn transact(&mut self, frame: &Frame<'_>) -> Handled {
        let id = check_id(frame.required(&["transaction"])?)?;
        let ended = match (frame.command, self.transactions.remove(&id)) {
            ("BEGIN", Some(_)) => return Err(ILLEGAL.because(format!("the transaction {id} has begun already"))),
            ("BEGIN", None) => {
                LIMIT.unless(
                    self.transactions.len() < TRANSACTIONS_MAX,
                    "a connection can have 512 open transactions",
                )?;
                self.transactions.insert(id, Transaction::new(self.wire.client.clone()));
                return Ok(None);
            }
            (_, None) => return self.transaction(frame).map(|_| None),
            ("ABORT", Some(transaction)) => transaction.roll_back(),
            (_, Some(transaction)) => {
                // Its messages come after the earlier ones of the connection, and before the later ones.
                self.until(|own| own.ordered.is_empty()).await?;
                transaction.commit()
            }
        };
        self.during(ended).await?.map(|()| None)
    }

    fn frame_len(&mut self) -> Result<Option<usize>> {
        let Wire { stream, client, .. } = &mut self.wire;
        self.scanner.len(&mut stream.input, client.services.config.message_bytes_max)
    }
}

impl Connection for Stomp {
    const HEARTBEAT: &'static [u8] = b"\n";

    fn wire(&mut self) -> &mut Wire {
        &mut self.wire
    }

    fn has_frame(&mut self) -> Result<bool> {
        Ok(self.frame_len()?.is_some())
    }

    async fn handle_frame(&mut self) -> Result<bool> {
        let len = self.frame_len()?.unwrap_or(0);
        self.scanner = Scanner::default();
        let bytes = self.wire.stream.take(len);
        let frame = Frame::parse(&bytes, self.version)?;
        let mut receipt = frame.get("receipt").map(check_id).transpose()?;
        let handled = match frame.command {
            "SEND" => self.send(&frame, &mut receipt).await,
            "ACK" | "NACK" => self.acknowledge(&frame),
            "SUBSCRIBE" => self.subscribe(&frame).boxed().await,
            "UNSUBSCRIBE" => self.unsubscribe(&frame).boxed().await,
            "BEGIN" | "COMMIT" | "ABORT" => self.transact(&frame).boxed().await,
            "DISCONNECT" => Ok(Some(self.close_subscriptions(false).map(Ok).boxed())),
            other => Err(ILLEGAL.because(format!("an open connection has no command {other:.40}"))),
        };
        let (ends, weight) = (handled.is_err() || frame.command == "DISCONNECT", OVERHEAD + len);
        match handled {
            Ok(None) if receipt.is_none() || self.ordered.is_empty() => self.write_receipt(receipt),
            // The work of an earlier frame has failed meanwhile.
            Err(fault) if self.has_failed || self.wire.is_stopping => return Err(fault),
            handled => {
                self.wire.uncommitted_bytes += weight;
                let result = async { if let Some(result) = handled? { result.await } else { Ok(()) } };
                self.ordered.push_back(result.map(move |result| (receipt, weight, result)).boxed());
            }
        }
        if ends {
            self.until(|own| own.ordered.is_empty()).await?;
        }
        Ok(!ends)
    }

    fn poll_work(&mut self, context: &mut Context<'_>, now: Instant, rechecks: bool) -> Result {
        while let Poll::Ready(Some((receipt, weight, result))) =
            futures_util::stream::select(&mut self.ordered, &mut self.routed).poll_next_unpin(context)
        {
            self.wire.uncommitted_bytes -= weight;
            if result.is_err() {
                (self.failed_receipt, self.has_failed) = (receipt, true);
                return result;
            }
            self.write_receipt(receipt);
        }
        self.deliver(context, now, rechecks)
    }
}
