# Kafka Connect carries lines from a file through a topic into another file, alone and as a distributed worker whose offsets, settings
# and states are on Tidemark. Whoever ends comes back to where it was: no line is lost, and none comes twice.
. "$(dirname "$0")/java.sh"
jars=$(kafka connect-classpath)

# the examples: of a key that is there twice the later value counts
examples=$root/examples/connect
source=(connector.class=org.apache.kafka.connect.file.FileStreamSourceConnector tasks.max=1)
sink=(connector.class=org.apache.kafka.connect.file.FileStreamSinkConnector tasks.max=1)

write_lines() { # FILE: the next 500
  local written=0
  [ ! -e "$1" ] || written=$(wc -l < "$1")
  seq $((written + 1)) $((written + 500)) | sed 's/^/line /' >> "$1"
}

same() { cmp "$1" "$2"; }

# --- alone: offsets in a file -----------------------------------------------------------------------------------------

start_alone() {
  run_java alone org.apache.kafka.connect.cli.ConnectStandalone "$scratch"/{alone,alone-source,alone-sink}.properties
}

alone() {
  printf '%s\n' "bootstrap.servers=$address" "offset.storage.file.filename=$scratch/alone.offsets" "listeners=http://127.0.0.1:$(free_port)" \
    | cat "$examples/worker.properties" - > "$scratch/alone.properties"
  printf '%s\n' "file=$scratch/alone.in" | cat "$examples/source.properties" - > "$scratch/alone-source.properties"
  printf '%s\n' "file=$scratch/alone.out" | cat "$examples/sink.properties" - > "$scratch/alone-sink.properties"
  write_lines "$scratch/alone.in"
  start_alone
  until_true same "$scratch/alone.in" "$scratch/alone.out"
  end TERM "$program"
  write_lines "$scratch/alone.in"
  start_alone
  until_true same "$scratch/alone.in" "$scratch/alone.out"
  end TERM "$program"
}

# --- distributed: all that a worker knows is in topics ----------------------------------------------------------------

start_worker() { # NAME: sets `rest`
  rest=127.0.0.1:$(free_port)
  printf '%s\n' "bootstrap.servers=$address" "listeners=http://$rest" offset.flush.interval.ms=1000 offset.storage.partitions=3 \
    scheduled.rebalance.max.delay.ms=0 session.timeout.ms=6000 heartbeat.interval.ms=1000 \
    | cat "$examples/distributed.properties" - > "$scratch/$1.properties"
  run_java "$1" org.apache.kafka.connect.cli.ConnectDistributed "$scratch/$1.properties"
}

put() { # CONNECTOR key=value…
  local name=$1 settings
  shift
  settings=$(for pair in "$@"; do printf ',"%s":"%s"' "${pair%%=*}" "${pair#*=}"; done)
  curl -sSf -X PUT -H 'Content-Type: application/json' -d "{${settings#,}}" "http://$rest/connectors/$name/config"
}

in_topic() { # all lines, committed, and none twice
  ask consume distributed --read-committed | cmp - "$scratch/in"
}

distributed() {
  start_worker one
  until_true put source "${source[@]}" "file=$scratch/in" topic=distributed
  until_true put sink "${sink[@]}" "file=$scratch/out" topics=distributed
  write_lines "$scratch/in"
  until_true same "$scratch/in" "$scratch/out"
  until_true curl -sSf -X POST "http://$rest/connectors/source/restart?includeTasks=true"
  write_lines "$scratch/in"
  until_true same "$scratch/in" "$scratch/out"
  end TERM "$program"
  write_lines "$scratch/in"
  start_worker two
  until_true same "$scratch/in" "$scratch/out"
  # a sink that is killed may write a line again, a source must not
  for round in $(seq "$rounds"); do
    write_lines "$scratch/in"
    crash
    write_lines "$scratch/in"
    until_true in_topic
    write_lines "$scratch/in"
    end KILL "$program"
    start_worker "after-$round"
    until_true in_topic
  done
}

start tidemark group.initial.rebalance.delay.ms=0
[ "$rounds" = 1 ] || alone # of the broker it asks nothing that a distributed one does not
distributed
