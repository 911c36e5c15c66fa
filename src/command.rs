//! The subcommands of `tidemark`. Each one defines its arguments in its own module.

use clap::{Parser, Subcommand};

use crate::{
    acl::AclCommand,
    backup::BackupCommand,
    cert::CertCommand,
    cluster::ClusterCommand,
    completion::Completion,
    consume::Consume,
    device::{DeviceCommand, TenantCommand},
    edge::EdgeCommand,
    export::ExportCommand,
    failure::Failure,
    group::GroupCommand,
    health::Health,
    log::LogCommand,
    mirror::MirrorCommand,
    mqtt::MqttCommand,
    partition::PartitionCommand,
    produce::Produce,
    queue::QueueCommand,
    quota::QuotaCommand,
    route::RouteCommand,
    server::{Server, StandaloneBridge},
    store::StoreCommand,
    table::TableCommand,
    topic::TopicCommand,
    txn::TxnCommand,
    user::UserCommand,
};

const EXAMPLES: &str = "\
First steps, in two terminals:
  tidemark server                               a broker on 127.0.0.1:9092, with HTTP on 127.0.0.1:8080
  echo 'hello' | tidemark produce greetings     writes one record, and creates the topic
  tidemark consume greetings                    reads it back
  tidemark consume greetings --from -1h --json  the last hour, with keys, times and offsets
  tidemark COMMAND --help                       more examples, for every command";

/// A replayable event log that Kafka clients use unchanged.
#[derive(Debug, Parser)]
#[command(name = "tidemark", version, after_help = EXAMPLES, subcommand_required = true, arg_required_else_help = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Server(Box<Server>),
    /// Runs the HTTP bridge in front of any Kafka-compatible cluster, until Ctrl-C
    Bridge(StandaloneBridge),
    /// Creates, lists, describes, changes and deletes topics
    #[command(subcommand)]
    Topic(TopicCommand),
    Produce(Produce),
    Consume(Consume),
    Export(ExportCommand),
    /// Copies the matching records of one topic into another, exactly once
    #[command(subcommand)]
    Route(RouteCommand),
    /// Keeps the history of topics as an Iceberg table for Spark, Trino, DuckDB and others
    #[command(subcommand)]
    Table(TableCommand),
    /// Lists, describes, resets and deletes consumer groups and share groups
    #[command(subcommand)]
    Group(GroupCommand),
    /// Lists and describes work queues, runs their jobs, and deals with their dead records
    #[command(subcommand)]
    Queue(QueueCommand),
    /// Shows the clients and topics of MQTT, and manages bridges to other MQTT brokers
    #[command(subcommand)]
    Mqtt(MqttCommand),
    /// Creates, lists, changes and deletes the tenants that own devices
    #[command(subcommand)]
    Tenant(TenantCommand),
    /// Registers devices, lists them with their last contact, and sends them commands
    #[command(subcommand)]
    Device(DeviceCommand),
    /// Lists, describes and aborts transactions
    #[command(subcommand)]
    Txn(TxnCommand),
    /// Runs a local cluster, and inspects or changes any cluster
    #[command(subcommand)]
    Cluster(ClusterCommand),
    Health(Health),
    /// Creates, verifies and restores backups of a running cluster
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Checks a bucket for backups, exports and tiered topics
    #[command(subcommand)]
    Store(StoreCommand),
    /// Invites, lists and revokes edges, and reaches their services
    #[command(subcommand)]
    Edge(EdgeCommand),
    /// Copies topics to another cluster, at the same offsets
    #[command(subcommand)]
    Mirror(MirrorCommand),
    /// Moves partitions between brokers and elects their leaders
    #[command(subcommand)]
    Partition(PartitionCommand),
    /// Creates and renews the certificates of a secure cluster
    #[command(subcommand)]
    Cert(CertCommand),
    /// Manages users and their passwords
    #[command(subcommand)]
    User(UserCommand),
    /// Allows and denies access to topics, consumer groups and the cluster
    #[command(subcommand)]
    Acl(AclCommand),
    /// Limits the throughput of users, clients and IP addresses
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// Inspects and repairs the log files of a stopped broker
    #[command(subcommand)]
    Log(LogCommand),
    Completion(Completion),
}

impl Cli {
    pub(crate) fn run(self, all_commands: fn() -> clap::Command) -> Result<(), Failure> {
        match self.command {
            Command::Server(server) => server.run(),
            Command::Bridge(bridge) => bridge.run(),
            Command::Topic(topic) => topic.run(),
            Command::Produce(produce) => produce.run(),
            Command::Consume(consume) => consume.run(),
            Command::Export(export) => export.run(),
            Command::Route(route) => route.run(),
            Command::Table(table) => table.run(),
            Command::Group(group) => group.run(),
            Command::Queue(queue) => queue.run(),
            Command::Mqtt(mqtt) => mqtt.run(),
            Command::Tenant(tenant) => tenant.run(),
            Command::Device(device) => device.run(),
            Command::Txn(txn) => txn.run(),
            Command::Cluster(cluster) => cluster.run(),
            Command::Health(health) => health.run(),
            Command::Backup(backup) => backup.run(),
            Command::Store(store) => store.run(),
            Command::Edge(edge) => edge.run(),
            Command::Mirror(mirror) => mirror.run(),
            Command::Partition(partition) => partition.run(),
            Command::Cert(cert) => cert.run(),
            Command::User(user) => user.run(),
            Command::Acl(acl) => acl.run(),
            Command::Quota(quota) => quota.run(),
            Command::Log(log) => log.run(),
            Command::Completion(completion) => completion.run(all_commands()),
        }
    }
}
