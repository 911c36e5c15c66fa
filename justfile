# Common development commands. Run `just` to list them.

_default:
    @just --list

# Check formatting and lints, and run the quick tests
check:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets -- -D warnings
    cargo clippy --workspace --test suites --test differential --test simulation -- -D warnings
    cargo test --workspace

# Run unit tests of one crate, and compile nothing above it: `just unit mqtt name::`
unit crate name="":
    cargo test --lib -p features -p tidemark-{{crate}} -- {{name}}

# Run one suite or test: `just test single_broker`, `just test wire::attacks`
test name="architecture":
    cargo test --workspace --test suites -- {{name}}

# Compare the responses of Tidemark and Apache Kafka; STORY selects one scenario
differential story="":
    STORY={{story}} cargo test --workspace --test differential -- --nocapture

# Compare Kafka's dump tool with Tidemark's on the same segments
dump-log:
    cargo test --workspace --test differential -- dump_log

# Kill and stop a broker while producers write
crash seed="1" endings="60":
    CRASH_SEED={{seed}} CRASH_ENDINGS={{endings}} cargo test --workspace --test suites -- single_broker::crash::acknowledged --nocapture

# Histories are kept in DIR. STORY can also be `one_broker`, or `three_brokers::transactions`, which runs until
# FAULTS_TRANSACTIONS transactions are committed. With DISK `cut`, kill -9 acts like a power cut. FAULTS_RATE sets the
# records per second of each of the four producers, and FAULTS_HOLD keeps the brokers of a failed run for that many seconds.
# Inject faults into three brokers under load and check the history
faults seconds="120" seed="1" dir="/tmp" story="three_brokers::a_mix" disk="kept":
    FAULTS_SECONDS={{seconds}} FAULTS_SEED={{seed}} FAULTS_DIR={{dir}} FAULTS_DISK={{disk}} cargo test --workspace --test suites -- --include-ignored --nocapture faults::{{story}}

# Simulate whole clusters with so many seeds
simulate seeds="40" from="0":
    SEEDS={{seeds}} SEEDS_FROM={{from}} cargo test --workspace --test simulation --profile long

# Simulate a fault that stays, and demand that all protocols go on
simulate-lasting seeds="40" from="0":
    SEEDS={{seeds}} SEEDS_FROM={{from}} cargo test --workspace --test simulation --profile long -- lasting

# Simulate a single broker whose small disk is full, slow or stalled
simulate-small seeds="40" from="0":
    SEEDS={{seeds}} SEEDS_FROM={{from}} cargo test --workspace --test simulation --profile long -- small

# Simulate sites that are replaced, rolled back and restored
simulate-fleet seeds="40" from="0":
    SEEDS={{seeds}} SEEDS_FROM={{from}} cargo test --workspace --test simulation --profile long -- fleet

# Simulate other files, restores, promotions and older images, and then a month of retention
simulate-history seeds="40" from="0":
    SEEDS={{seeds}} SEEDS_FROM={{from}} cargo test --workspace --test simulation --profile long -- history

# Check recorded histories
verdict +histories:
    cargo run -p tests --bin check -- {{histories}}

# Run third-party clients against a running broker
compat bootstrap="127.0.0.1:9092" *clients="":
    bash tests/compat/run {{bootstrap}} {{clients}}

# Run the fuzz targets with a seed
fuzz seconds="60" seed="1":
    cargo test --workspace --test fuzz --profile long -- --seconds {{seconds}} --seed {{seed}}

# Run the benchmarks
bench *args="":
    cargo bench --profile dist {{args}}

# Run the same checks as CI
ci:
    bash .ci/run
