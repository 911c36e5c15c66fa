#!/usr/bin/env bash
# The Java tools: records in transactions, one after the other, and what is told of them. Arguments: bootstrap, topic.
set -euo pipefail
bootstrap=$1 topic=$2
here=$(cd "$(dirname "$0")" && pwd)
kafka=$here/../../kafka/kafka.sh
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
tool() { timeout 120 bash "$kafka" "$@" 2>&1; }
transactions() { tool kafka-transactions --bootstrap-server "$bootstrap" "$@" | tee "$scratch/said"; }
says() { grep -qE "$1" "$scratch/said" || { echo "not said: $1"; cat "$scratch/said"; exit 1; } }
tool kafka-topics --bootstrap-server "$bootstrap" --create --topic "$topic" --partitions 1
tool kafka-producer-perf-test --bootstrap-server "$bootstrap" --topic "$topic" --num-records 3000 --record-size 100 --throughput 1000 \
  --transactional-id "$topic" --transaction-duration-ms 100 | tee "$scratch/said"
says "^3000 records sent"
transactions list; says "^$topic.*CompleteCommit"
transactions describe --transactional-id "$topic"; says "$topic.*CompleteCommit"
transactions describe-producers --topic "$topic" --partition 0; says "None"
transactions find-hanging --topic "$topic"
tool kafka-console-consumer --bootstrap-server "$bootstrap" --topic "$topic" --from-beginning --max-messages 3000 --timeout-ms 60000 \
  --isolation-level read_committed > "$scratch/said"
says "Processed a total of 3000 messages"
