# shellcheck shell=bash
# Checks that kafka-acls and kafka-configs see the changes of Tidemark's commands, and the reverse. `run` sources it.

tool() {
  kafka "$@" --bootstrap-server "$(listener CERT)" --command-config certs/admin/client.properties
}

# Fails unless the input matches every pattern.
expect() {
  local text pattern
  text=$(cat)
  for pattern in "$@"; do
    grep -qE -- "$pattern" <<< "$text" || { echo "expected '$pattern' in: $text"; return 1; }
  done
}

bob() { "${tidemark:?}" "$@" --bootstrap "$(listener SASL)" --client-config bob.properties 2>&1 || echo failed; }

test_tools() {
  sed 's/"NAME"/"bob"/; s/"PASSWORD"/"builder"/' certs/client.properties.example > bob.properties
  tool kafka-configs --alter --user bob --add-config 'SCRAM-SHA-512=[iterations=8192,password=builder]'
  bob produce orders one | expect TOPIC_AUTHORIZATION_FAILED
  tool kafka-acls --add --allow-principal User:bob --producer --consumer --topic orders --group billing
  bob produce orders one
  bob consume orders | expect '^one$'
  admin acl list bob | expect 'allow +read +group +billing'
  tool kafka-acls --list | expect 'TRANSACTIONAL_ID, name=test-, patternType=PREFIXED' 'User:bob.*operation=WRITE'
  tool kafka-acls --remove --force --topic orders
  bob consume orders | expect TOPIC_AUTHORIZATION_FAILED

  admin quota set bob --produce 1MB/s
  tool kafka-configs --describe --entity-type users |
    expect 'bob.*producer_byte_rate=1000000' 'bob.*SCRAM-SHA-512=iterations=8192' 'alice.*SCRAM-SHA-256=iterations=4096'
  tool kafka-configs --alter --client importer --add-config consumer_byte_rate=2048
  tool kafka-configs --alter --ip 127.0.0.77 --add-config connection_creation_rate=5
  admin quota list | expect 'client-id importer.* 2KiB/s' 'ip 127.0.0.77.* 5/s'

  tool kafka-configs --alter --user bob --delete-config SCRAM-SHA-512
  bob topic list | expect SASL_AUTHENTICATION_FAILED
}
