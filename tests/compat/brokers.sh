# Brokers for scripts that need some of their own; sourced. Their data lie in $scratch, and end with it.
#
#   start tidemark|kafka [key=value…]    sets `address`; the id is 0, which some foreign tests have written into them
#   crash                                kill -9 for Tidemark, which then starts again with the same data, address and settings
#   stop                                 all that run; to be called in the end, whatever happened

cache=${XDG_CACHE_HOME:-$HOME/.cache}/tidemark-ci
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# shellcheck source=tests/compat/packages.sh
. "$root/tests/compat/packages.sh"
tidemark=${TIDEMARK:-${CARGO_TARGET_DIR:-$root/target}/debug/tidemark}
kafka_home=${KAFKA_HOME:-$HOME/.cache/apache-kafka}
kafka_runs= server=

# The ports are below those that the system gives away, and above those of tests/harness/ports.rs. A script owns a block
# of them while it holds the block's lock, and its file counts the ports that it has used. Apache Kafka has the first,
# and its controller the one 100 above.
for first_port in $(seq 25000 250 32000); do
  lock=/tmp/tidemark-ports-$first_port.lock
  [ -e "$lock" ] || : > "$lock"
  exec {block}< "$lock"
  flock -n "$block" && break
  exec {block}<&-
done
used=$(mktemp)
exec {used_ports}>> "$used"
rm "$used"
free_port() {
  local port
  while :; do
    echo >&"$used_ports"
    port=$((first_port + 110 + $(stat -L -c %s "/dev/fd/$used_ports") % 140))
    (echo > "/dev/tcp/127.0.0.1/$port") 2> /dev/null || { echo "$port"; return; }
  done
}
export KAFKA_PORT=${KAFKA_PORT:-$first_port}

kafka() {
  # beside a broker that may be running: its jars, but data and a port of our own
  KAFKA_HOME=$kafka_home bash "$root/tests/kafka/kafka.sh" install
  mkdir -p "$scratch/kafka"
  ln -sfn "$kafka_home"/[0-9]* "$scratch/kafka/"
  KAFKA_HOME=$scratch/kafka bash "$root/tests/kafka/kafka.sh" "$@"
}

start() {
  local broker=$1
  shift
  "start_$broker" "$@"
}

start_kafka() {
  kafka_runs=yes
  KAFKA_SERVER_CONF=$(printf '%s\n' node.id=0 "controller.quorum.voters=0@127.0.0.1:$((KAFKA_PORT + 100))" "$@") kafka up > "$scratch/kafka.said"
  address=$(sed -n 's/^node 1: \([0-9.:]*\).*/\1/p' "$scratch/kafka.said")
}

start_tidemark() {
  local setting
  options=(--listen "127.0.0.1:$(free_port)" --no-http --data "$scratch/data" --set node.id=0)
  for setting in "$@"; do options+=(--set "$setting"); done
  run_tidemark
}

run_tidemark() {
  : > "$scratch/server"
  "$tidemark" server "${options[@]}" > "$scratch/server" 2>&1 < /dev/null &
  server=$!
  for _ in $(seq 300); do
    address=$(sed -n 's/.*listening.*kafka=\([0-9.:]*\).*/\1/p' "$scratch/server")
    [ -z "$address" ] || return 0
    kill -0 "$server" || break
    sleep 0.1
  done
  cat "$scratch/server" >&2
  return 1
}

# Prints the HTTP address of the running Tidemark.
http_address() { sed -n 's/.*listening.* http=\([0-9.:]*\).*/\1/p' "$scratch/server"; }

crash() {
  kill -KILL "$server"
  wait "$server" 2> /dev/null || true
  run_tidemark
}

stop() {
  [ -z "$server" ] || { kill "$server" && wait "$server" || true; rm -rf "$scratch/data"; }
  [ -z "$kafka_runs" ] || kafka wipe
  kafka_runs= server=
}
