#!/usr/bin/env bash
# Posts and uploads with curl, twice each, and checks with kcat that every record exists once.
#
#   curl.sh HTTP KAFKA STATUS    STATUS is 201 in the first run, and 200 in a run after a restart
set -euo pipefail
streams=$1/v1/streams kafka=$2 first=$3
file=$(mktemp)
trap 'rm -f "$file"' EXIT

expect() { # WHAT EXPECTED ACTUAL
  [ "$2" = "$3" ] || { echo "$1: expected '$2', got '$3'" >&2; exit 1; }
}
post() { curl -sS -m 60 -o /dev/null -w '%{http_code}' "$streams/posts/records" "$@"; }
upload() {
  curl -sS -m 120 -X POST -H 'Content-Type: application/vnd.tidemark.record+ndjson' -H 'Producer-Id: gw7' "$@" \
    "$streams/uploads/records:bulk" | jq -sc 'map(.status) | [length, unique]'
}
consume() { timeout 60 kcat -C -b "$kafka" -t "$1" -eq | sort -n; }

for status in "$first" 200; do
  expect "post with a key" "$status" "$(post -H 'Idempotency-Key: "a1"' -d 1)"
  expect "post with a number" "$status" "$(post -H 'Producer-Id: p' -H 'Producer-Seq: 0' -d 2)"
done
expect "another body" 422 "$(post -H 'Idempotency-Key: "a1"' -d 3)"
expect "a gap" 409 "$(post -H 'Producer-Id: p' -H 'Producer-Seq: 2' -d 4)"
expect "posted records" "$(seq 2)" "$(consume posts)"

# Above 1 MiB curl waits for "100 Continue". The old timestamps must not hide the records after a restart.
seq 20000 | sed 's/.*/{"key":"sensor-&","value":&,"timestamp":"2020-01-01T00:00:00Z"}/' > "$file"
expect "upload" "[20000,[$first]]" "$(upload -T "$file")"
expect "compressed upload" "[20000,[200]]" "$(zstd -q < "$file" | upload -T - -H 'Content-Encoding: zstd')"
expect "uploaded records" "$(seq 20000 | cksum)" "$(consume uploads | cksum)"
expect "progress" 19999 "$(curl -sS "$streams/uploads/producers/gw7" | jq .seq)"
