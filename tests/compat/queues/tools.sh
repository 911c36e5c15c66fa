# shellcheck shell=bash
# Tests kafka-console-share-consumer and kafka-share-groups. `run` sources this file.

share_groups() {
  "${java[@]:?}" org.apache.kafka.tools.consumer.group.ShareGroupCommand --bootstrap-server "${address:?}" "$@" | tee said
}

test_tools() {
  local consume=("${java[@]}" org.apache.kafka.tools.consumer.ConsoleShareConsumer --bootstrap-server "$address"
    --topic mails --group senders)
  "${tidemark:?}" topic create mails
  seq 1 20 | "$tidemark" produce mails

  # A reset creates the group. The consumer then stays a member until it has the 21st record.
  share_groups --reset-offsets --group senders --topic mails --to-earliest --execute
  says 'senders +mails +0 +0\b'
  "${consume[@]}" --max-messages 21 > delivered &
  consumer=$!
  trap 'kill "$consumer"' EXIT
  await_counts senders accepted=20
  share_groups --list
  says '^senders$'
  share_groups --describe --group senders --members
  says 'senders +\S+ +/127.0.0.1 +console-share-consumer +1 +mails:0'
  share_groups --describe --group senders --state
  says 'senders .* Stable +1\b'
  share_groups --delete --group senders || true
  says 'GroupNotEmpty|not EMPTY'
  "$tidemark" produce mails 21
  wait "$consumer"
  trap - EXIT
  diff <(seq 1 21) delivered

  # The last two columns are the start offset and the lag.
  seq 22 30 | "$tidemark" produce mails
  share_groups --describe --group senders --offsets
  says 'senders +mails +0 +21 +9\b'
  share_groups --describe --group senders --state
  says 'senders .* Empty +0\b'

  # A reset brings accepted records back.
  share_groups --reset-offsets --group senders --topic mails --to-earliest --execute
  "${consume[@]}" --max-messages 30 --reject > delivered
  diff <(seq 1 30) delivered
  await_counts senders rejected=30 waiting=0 members=0

  share_groups --delete-offsets --group senders --topic mails
  says 'mails +Successful'
  share_groups --describe --group senders --offsets
  says 'has no offset information'
  share_groups --delete --group senders
  says 'was successful'
  share_groups --list
  ! grep -x senders said
}
