//! `tidemark txn` with a live transactional producer.

use harness::{Broker, until};
use tidemark_client::{Producer, ProducerConfig, ProducerRecord};
use tokio::runtime::Runtime;

use super::{broker, tidemark};

async fn producer(broker: &Broker) -> Producer {
    let client = broker.client().await;
    Producer::new(client, ProducerConfig { transactional_id: Some("billing".to_owned()), ..ProducerConfig::default() })
}

async fn write(producer: &Producer) {
    producer.begin().await.unwrap();
    producer.send(ProducerRecord::new("orders").value("x")).await.unwrap();
}

#[test]
fn an_idle_producer_is_left_alone_and_an_open_transaction_is_aborted() {
    let broker = broker().start();
    Runtime::new().unwrap().block_on(async {
        let producer = producer(&broker).await;
        write(&producer).await;
        producer.commit().await.unwrap();
        let settled = || tidemark(&broker, &["txn", "describe", "billing"]).success().contains("CompleteCommit");
        until("the transaction's end", settled);
        let printed = tidemark(&broker, &["txn", "abort", "billing", "--yes"]).success();
        assert!(printed.ends_with("  nothing is open\n"), "{printed}");
        let printed = tidemark(&broker, &["txn", "abort", "billing", "--yes", "--json"]).success();
        assert!(printed.contains("\"open\":false,\"done\":false"), "{printed}");

        // The producer was not fenced and can continue.
        write(&producer).await;
        let printed = tidemark(&broker, &["txn", "abort", "billing"]);
        assert!(printed.out.ends_with("  open\n") && printed.err.contains("add --yes"), "{printed:?}");
        let printed = tidemark(&broker, &["txn", "abort", "billing", "--yes"]).success();
        assert!(printed.ends_with("  aborted\n"), "{printed}");
        producer.commit().await.unwrap_err();
    });
    assert_eq!(tidemark(&broker, &["consume", "orders", "--read-committed"]).success(), "x\n");
}
