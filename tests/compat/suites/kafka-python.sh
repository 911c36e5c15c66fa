# kafka-python's integration tests, from its source distribution.

settings() {
  echo "group.min.session.timeout.ms=1000"
  # one test commits its place in the second partition of a topic that is made for it
  echo "num.partitions=4"
  # for the tests of ACLs
  printf '%s\n' authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer super.users=User:ANONYMOUS
}

tests() { # HOST:PORT
  local python=$cache/pytest/bin/python version=3.0.13
  python_packages "$cache/pytest" pytest pytest-mock pytest-timeout lz4 python-snappy zstandard setuptools
  [ -e "$cache/kafka_python-$version.tar.gz" ] \
    || "$python" -m pip download -q --no-deps --no-binary :all: -d "$cache" "kafka-python==$version" >&2
  tar xzf "$cache/kafka_python-$version.tar.gz" -C "$scratch"
  cd "$scratch/kafka_python-$version"
  # what the distribution leaves out: a broker that runs already needs nothing of it
  touch test/__init__.py
  cat > test/service.py <<X
class SpawnedService: pass
class ExternalService:
    def __init__(self, host, port): pass
X
  KAFKA_ROOT=/tmp KAFKA_VERSION=4.3.0 KAFKA_URI=kafka://$1 "$python" -m pytest -p no:cacheprovider --timeout 120 -v --show-capture=no test/integration 2>&1 \
    | tee "$scratch/said" \
    | sed -nE 's/^test\/integration\/(\S+)\.py::(\S+) (PASSED|FAILED|SKIPPED|ERROR).*/\3 \1::\2/p' \
    | sed 's/^PASSED/passed/; s/^SKIPPED/skipped/; s/^FAILED/failed/; s/^ERROR/failed/'
}
