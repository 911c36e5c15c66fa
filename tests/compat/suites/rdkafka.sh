# rust-rdkafka's integration tests, from the published crate.

settings() {
  echo "auto.create.topics.enable=true"
  echo "num.partitions=3"
  # one test writes records of 1970, and waits for ever if they are gone before it reads them
  echo "log.retention.ms=-1"
}

tests() { # HOST:PORT
  # From 0.40 on, the tests start Apache Kafka in a container and accept no other broker.
  local folder; folder=$(crate rdkafka 0.39.0)
  # the address of the broker that they were written with stands in two files
  sed -i -E "s/(port\(\), )[0-9]+/\1${1#*:}/" "$folder/tests/test_metadata.rs"
  sed -i -E "s/(\"bootstrap.servers\", )\"(localhost|127.0.0.1:[0-9]+)\"/\1\"$1\"/" "$folder/tests/test_high_producers.rs"
  # it wants ten records to expire within 100 ms while their topic is being made; here they may be delivered in time, so
  # that nobody may answer
  sed -i -E '/^fn test_base_producer_timeout/,/^}/ s/get_bootstrap_server\(\)/"127.0.0.1:1".to_string()/' "$folder/tests/test_low_producers.rs"
  # One test counts the wake-ups of a queue while the client's own thread may still be starting the assignment, which
  # wakes the queue, too. On a busy machine it then fails with Apache Kafka as well, so that thread gets time to finish.
  sed -i -E '/^async fn test_produce_consume_message_queue_nonempty_callback/,/^}/ s/(split_partition_queue\(.*\)\.unwrap\(\);)$/\1 assert!(queue.poll(Duration::from_secs(2)).is_none()); \/\/ waits/' \
    "$folder/tests/test_low_consumers.rs"
  KAFKA_HOST=$1 KAFKA_VERSION=4.3.0 cargo_tests "$folder"
}
