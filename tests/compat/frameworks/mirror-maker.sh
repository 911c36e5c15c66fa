# MirrorMaker 2 moves a topic from Apache Kafka to Tidemark, with its settings, every record once and as it was, and where a group had
# read to: its consumer goes on here where it was there. Tidemark is killed meanwhile.
. "$(dirname "$0")/java.sh"
jars=$(kafka connect-classpath)

ask() { timeout 90 "$tidemark" "$@" --bootstrap "$address"; } # of either

write_lines() { # FROM TO
  seq "$1" "$2" | sed 's/.*/key &:line &/' | ask produce orders --key-separator : --header from=there
}

mirrored() { # all records, with keys, headers and times; markers of transactions have taken offsets here
  local each
  for each in "$there" "$here"; do
    address=$each ask consume orders --read-committed --format '{partition} {timestamp} {key} {value} {headers}' | sort > "$scratch/records-${each#*:}"
  done
  cmp "$scratch/records-${there#*:}" "$scratch/records-${here#*:}"
}

group_is_here() { # it had read all: nothing but the last marker of each partition is left
  address=$here ask group describe billing --json | grep -o '"lag":[0-9]*' | awk -F : '{ partitions++; lag += $2 } END { print partitions, lag; exit !(partitions == 3 && lag <= 3) }'
}

start kafka
there=$address
start tidemark group.initial.rebalance.delay.ms=0
here=$address
# the example, in haste
sed -E "s/^(kafka.bootstrap.servers=).*/\1$there/; s/^(tidemark.bootstrap.servers=).*/\1$here/; s/(interval.seconds=).*/\11/" \
  "$root/examples/mirror-maker.properties" > "$scratch/mirror.properties"
address=$there
ask topic create orders --partitions 3 --config retention.ms=987654321
run_java mirror org.apache.kafka.connect.mirror.MirrorMaker "$scratch/mirror.properties"
lines=0
for round in $(seq "$rounds"); do
  address=$there
  write_lines $((lines + 1)) $((lines + 20000))
  address=$here
  until_true ask consume orders --from earliest --follow --max $((lines + 1000))
  crash
  lines=$((lines + 20000))
done
address=$there
ask consume orders --group billing --max $lines > /dev/null
until_true mirrored
until_true group_is_here
write_lines $((lines + 1)) $((lines + 500))
until_true mirrored
address=$here
ask topic describe orders --json | grep -q 987654321
ask consume orders --group billing --max 500 | sort > "$scratch/read"
seq $((lines + 1)) $((lines + 500)) | sed 's/^/line /' | sort | cmp - "$scratch/read"
