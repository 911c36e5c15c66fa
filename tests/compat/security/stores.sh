# shellcheck shell=bash
# Checks that curl, kcat and the Java client work with a broker whose stores OpenSSL and keytool have written, and that
# the broker accepts their self-signed certificates. `run` sources it.

start_stores_broker() {
  cp "${root:?}"/tests/security/stores/files/* .
  chmod 600 ./*
  # Two self-signed certificates of clients join the CA in a truststore that keytool writes.
  openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=device -keyout device.pem -out device.pem 2> /dev/null
  keytool -genkeypair -keyalg EC -dname CN=java -alias own -keystore java.jks -storepass store-secret
  keytool -exportcert -alias own -keystore java.jks -storepass store-secret -file java.der
  openssl x509 -in device.pem -out device.crt
  for name in device.crt java.der; do
    keytool -importcert -noprompt -alias $name -file $name -keystore keytool-trust.jks -storepass store-secret
  done
  cat > server.properties << END
listeners=STORE://127.0.0.1:0,SEPARATE://127.0.0.1:0
listener.security.protocol.map=STORE:SSL,SEPARATE:SSL
ssl.keystore.type=JKS
ssl.keystore.location=keytool.jks
ssl.keystore.password=store-secret
ssl.truststore.location=keytool-trust.jks
ssl.truststore.password=store-secret
ssl.client.auth=required
listener.name.separate.ssl.certificate.location=reversed.crt
listener.name.separate.ssl.key.location=legacy-3des.key
listener.name.separate.ssl.key.password=key-secret
END
  # shellcheck disable=SC2034 # run_tidemark reads it.
  options=(--config server.properties --http 127.0.0.1:0 --data data)
  run_tidemark
}

test_stores() {
  mkdir stores && cd stores || return
  local url
  # `run` calls this function in a subshell, whose trap must stop only the second broker.
  scratch=$PWD
  start_stores_broker
  trap stop EXIT
  url=https://$(http_address)/v1/streams/stores/records
  post() { curl --silent --show-error --fail --noproxy '*' --cacert root.crt "$url" --data-binary "$@"; }
  post self-signed --cert device.pem
  post pkcs12 --cert-type P12 --cert openssl3.p12:store-secret --tls-max 1.2
  if post version1 --cert version1.pem; then return 1; fi

  echo kcat | timeout 60 kcat -P -t stores -b "$(listener SEPARATE)" -X security.protocol=SSL \
    -X ssl.ca.location=root.crt -X ssl.certificate.location=device.crt -X ssl.key.location=device.pem
  cat > client.properties << END
security.protocol=SSL
ssl.truststore.location=keytool-trust.jks
ssl.truststore.password=store-secret
ssl.keystore.location=java.jks
ssl.keystore.password=store-secret
END
  kafka kafka-get-offsets --topic stores --bootstrap-server "$(listener STORE)" --command-config client.properties |
    expect '^stores:0:3$'
  echo ssl.enabled.protocols=TLSv1.2 >> client.properties
  kafka kafka-topics --list --bootstrap-server "$(listener SEPARATE)" --command-config client.properties |
    expect '^stores$'
  "${tidemark:?}" consume stores --bootstrap "$(listener STORE)" --client-config client.properties |
    expect '^self-signed$' '^pkcs12$' '^kcat$'
  expect 'login failed.*X.509 version 1' < "$scratch/server"
}
