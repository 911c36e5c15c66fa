# Kafka Streams counts words in transactions while the broker is killed, and so is the program itself: every count is there once.
. "$(dirname "$0")/java.sh"

count_words() { # NAME of an instance: it has a state of its own, and takes what is missing from Tidemark
  run_java "$1" "$root/examples/WordCount.java" "$address" lines counts "state.dir=$scratch/$1" commit.interval.ms=100 \
    num.stream.threads=2 ${membership:-session.timeout.ms=6000 heartbeat.interval.ms=1000} statestore.cache.max.bytes=0 replication.factor=1
}

write_lines() { # HOW-MANY
  awk -v seed="$RANDOM" -v lines="$1" 'BEGIN { srand(seed); for (; lines > 0; lines--) { line = ""
    for (i = 0; i < 5; i++) line = line " w" int(40 * rand() * rand()); print substr(line, 2) } }' | ask produce lines --compression lz4
}

counted() { # at least so many words
  ask consume counts --from earliest --follow --read-committed --max "$1" > /dev/null
}

start tidemark group.initial.rebalance.delay.ms=0 group.streams.{initial.rebalance.delay.ms=0,session.timeout.ms=6000,heartbeat.interval.ms=500}
ask topic create lines --partitions 4
ask topic create counts --partitions 3
words=0
count_words first
for round in $(seq "$rounds"); do
  write_lines 2000
  words=$((words + 10000))
  counted $((words - 9000))
  crash
  write_lines 1000
  words=$((words + 5000))
  [ $((round % 2)) = 0 ] || { counted $((words - 4000)); end KILL "$program"; count_words "after-$round"; }
done
counted "$words"
end TERM "$program"

# Without a cache each word gives one count: 1, 2, 3, … to the number of times that it was written, which is all that there is.
ask consume lines | tr ' ' '\n' | sort | uniq -c | awk '{ for (i = 1; i <= $1; i++) print $2, i }' > "$scratch/wanted"
[ "$(wc -l < "$scratch/wanted")" = "$words" ]
ask consume counts --read-committed --key-separator ' ' | sort -s -k 1,1 > "$scratch/counts"
diff <(sort -s -k 1,1 "$scratch/wanted") "$scratch/counts" | head -20
