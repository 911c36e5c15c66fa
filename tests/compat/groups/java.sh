#!/usr/bin/env bash
# The Java tools: a console consumer of a group, and the group described, reset and deleted; under the classic protocol and under the
# consumer protocol. Then members of our own (`Members.java`). Arguments: bootstrap, topic.
set -euo pipefail
bootstrap=$1
here=$(cd "$(dirname "$0")" && pwd)
kafka=$here/../../kafka/kafka.sh
scratch=$(mktemp -d)
consumer=
trap 'kill $consumer 2> /dev/null || true; rm -rf "$scratch"' EXIT
tool() { timeout 120 bash "$kafka" "$@" 2>&1; }
groups() { tool kafka-consumer-groups --bootstrap-server "$bootstrap" "$@" | tee "$scratch/said"; }
says() { grep -qE "$1" "$scratch/said" || { echo "not said: $1"; cat "$scratch/said"; exit 1; } }
read_as_group() {
  tool kafka-console-consumer --bootstrap-server "$bootstrap" --topic "$topic" --group "$group" --command-property group.protocol=$protocol "$@"
}
for protocol in classic consumer; do
  topic=$2-$protocol group=$2-$protocol
  tool kafka-topics --bootstrap-server "$bootstrap" --create --topic "$topic" --partitions 1
  seq 1 20 | tool kafka-console-producer --bootstrap-server "$bootstrap" --topic "$topic"
  read_as_group --from-beginning --timeout-ms 60000 --max-messages 20 > "$scratch/read"
  diff <(seq 1 20) <(grep -E '^[0-9]+$' "$scratch/read")
  groups --list; says "^$group$"
  groups --describe --group "$group"; says "$group +$topic +0 +20 +20 +0"
  groups --describe --group "$group" --state; says "Empty +0"
  groups --reset-offsets --group "$group" --topic "$topic" --to-offset 15 --execute; says "$topic +0 +15"
  read_as_group --timeout-ms 60000 --max-messages 5 > "$scratch/read"
  diff <(seq 16 20) <(grep -E '^[0-9]+$' "$scratch/read")
  read_as_group --timeout-ms 60000 --max-messages 1 > /dev/null & consumer=$!
  for _ in $(seq 60); do groups --describe --group "$group" --members > /dev/null && grep -qE ' console-consumer +1' "$scratch/said" && break; sleep 0.5; done
  says "$group +[^ ]+ +/127.0.0.1 +console-consumer +1"
  groups --delete --group "$group" || true; says "not empty|NonEmpty|GroupNotEmpty"
  echo 21 | tool kafka-console-producer --bootstrap-server "$bootstrap" --topic "$topic" # which ends it
  wait "$consumer"
  groups --delete-offsets --group "$group" --topic "$topic"; says "$topic +0 +Successful"
  groups --delete --group "$group"; says "was successful"
done
jars=$(tool classpath)
java -Xmx512M -XX:TieredStopAtLevel=1 -XX:+UseSerialGC "-Dlog4j2.configurationFile=$(dirname "$jars")/log4j2.xml" -Dlevel=ERROR -cp "$jars" "$here/Members.java" "$bootstrap" "$2-members"
