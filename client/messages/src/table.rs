//! Tidemark's own requests about Iceberg tables.
//!
//! ```text
//! AlterTable      creates or deletes a table; it needs Alter on the cluster (controller)
//! DescribeTables  returns the definitions, and how the writers are doing (controller)
//! LoadTable       returns what the catalogue serves to a caller who may read all topics of a table (any broker)
//! ```

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use tidemark_wire::{
    controller_response::{ControllerResponse, NOT_CONTROLLER},
    own_message::{exchanges, fields},
};

/// The actions of AlterTable.
pub const CREATE: i8 = 0;
pub const DELETE: i8 = 1;

fields! {
    /// What the creator of a table chooses.
    TableOptions {
        /// The topic or the pattern that it reads.
        source: String,
        /// The URL of its folder.
        location: String,
        /// The time between two commits.
        interval_ms: i64,
        /// How long a snapshot stays after the next one has replaced it.
        snapshot_life_ms: i64,
        /// The topic with the schemas of Avro and Protobuf records.
        schemas_topic: Option<String>,
    }

    /// Creates or deletes a table.
    AlterTableRequest {
        /// [`CREATE`] or [`DELETE`].
        action: i8,
        /// The table.
        name: String,
        /// Its definition.
        options: TableOptions,
        /// Whether it may continue a table of another cluster.
        adopts: bool,
    }

    /// The response to AlterTable.
    AlterTableResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// The location of the table.
        location: String,
        /// The rows that a new table has found there.
        rows: i64,
    }

    /// Asks for the tables that the caller may see.
    DescribeTablesRequest {
        /// Whether the response has the positions in place of the lag.
        wants_positions: bool,
    }

    /// The response to DescribeTables.
    DescribeTablesResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// The tables in the order of their names.
        tables: Vec<DescribedTable>,
    }

    /// A table. A number is -1 while it is unknown.
    DescribedTable {
        /// Its name.
        name: String,
        /// Its definition.
        options: TableOptions,
        /// Its creator.
        principal: String,
        /// The broker that writes it.
        broker_id: i32,
        /// The topics that it reads.
        topics: i32,
        /// The rows of its current snapshot.
        rows: i64,
        /// The data files of that snapshot.
        files: i64,
        /// Their size.
        bytes: i64,
        /// The time of that snapshot, in milliseconds since 1970.
        updated_ms: i64,
        /// The committed offsets that it has not read.
        lag: i64,
        /// How long the oldest of them has waited, at least.
        lag_ms: i64,
        /// What needs attention.
        problems: Vec<String>,
        /// What else is worth knowing.
        notes: Vec<String>,
        /// Where it continues in each topic.
        positions: Vec<TablePositions>,
    }

    /// How far a table has a topic.
    TablePositions {
        /// The topic.
        topic: String,
        /// The next offset in each partition.
        offsets: Vec<i64>,
    }

    /// Asks for the names of the tables that the caller may read.
    LoadTableRequest {
        /// Limits the response to this table, and adds its metadata.
        name: Option<String>,
    }

    /// The response to LoadTable.
    LoadTableResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// The tables.
        names: Vec<String>,
        /// The URL of the newest metadata.
        metadata_location: String,
        /// Its JSON.
        metadata: Bytes,
        /// The URL of the S3 server, unless that is Amazon's own.
        endpoint: Option<String>,
        /// The region of the bucket.
        region: Option<String>,
        /// Whether the bucket is a part of the path, and not of the host name.
        has_bucket_in_path: bool,
    }
}

exchanges! {
    30190 "AlterTable": AlterTableRequest => AlterTableResponse;
    30191 "DescribeTables": DescribeTablesRequest => DescribeTablesResponse;
    30192 "LoadTable": LoadTableRequest => LoadTableResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 3] =
    [(AlterTableRequest::KEY, 0, 0), (DescribeTablesRequest::KEY, 0, 0), (LoadTableRequest::KEY, 0, 0)];

impl ControllerResponse for AlterTableResponse {
    fn is_not_controller(&self) -> bool {
        self.error_code == NOT_CONTROLLER
    }
}

impl ControllerResponse for DescribeTablesResponse {
    fn is_not_controller(&self) -> bool {
        self.error_code == NOT_CONTROLLER
    }
}
