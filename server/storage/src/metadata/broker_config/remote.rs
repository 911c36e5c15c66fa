//! The settings of the store for tiered topics and recovery points.

use super::setting::{BrokerSetting, for_topics, setting};
use crate::metadata::topic_config::{
    ConfigKind::{List, Long, Password, String},
    Constraint::Min,
};

#[rustfmt::skip]
pub(super) const REMOTE: &[BrokerSetting] = &[
    setting("tidemark.remote.url", String, None,
        "The store, as `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `file:///PATH`. All brokers must see the same objects there. It needs feature level 2.")
        .flag("--remote URL").added_later(),
    setting("tidemark.remote.endpoint", String, None, "The URL of a server other than the cloud's own.")
        .shown("`AWS_ENDPOINT_URL`").added_later(),
    setting("tidemark.remote.region", String, None, "The region of the bucket.").shown("`AWS_REGION`").added_later(),
    setting("tidemark.remote.credentials", String, None, "With `instance`, the broker may ask the machine's metadata service for keys.")
        .added_later(),
    setting("tidemark.remote.access.key.id", String, None, "The id of the access key.").shown("`AWS_ACCESS_KEY_ID`").added_later(),
    setting("tidemark.remote.secret.access.key", Password, None, "The secret of the access key, or for `az://` an account key or a SAS token.")
        .shown("`AWS_SECRET_ACCESS_KEY`").added_later(),
    setting("tidemark.remote.ca.file", String, None, "A PEM file with the CAs of the server's certificate.").added_later(),
    setting("tidemark.remote.addressing", String, None, "With `virtual`, an S3 bucket is a part of the host name.")
        .shown("`path`").added_later(),
    setting("tidemark.remote.sse", String, None, "The server-side encryption of S3: `AES256`, `aws:kms` or `aws:kms:dsse`.")
        .shown("`AWS_SERVER_SIDE_ENCRYPTION`").added_later(),
    setting("tidemark.remote.sse.kms.key.id", String, None, "The KMS key of that encryption.").shown("`AWS_SSE_KMS_KEY_ID`").added_later(),
    setting("tidemark.remote.checksum", String, None, "The checksum header of uploads to S3: `sha256`, `crc64nvme` or `none`.")
        .shown("`sha256`").added_later(),
    setting("tidemark.remote.account", String, None, "The storage account of an `az://` store.").shown("`AZURE_STORAGE_ACCOUNT`").added_later(),
    setting("tidemark.remote.key.file", String, None, "The JSON file with the key of a `gs://` store.")
        .shown("`GOOGLE_APPLICATION_CREDENTIALS`").added_later(),
    setting("tidemark.remote.topics", List, Some(""),
        "Patterns such as `*.sensors`. A topic that matches gets `remote.storage.enable=true`, unless it has that key, is compacted or is volatile.")
        .dynamic().added_later(),
    setting("tidemark.remote.upload.ms", Long, Some("86400000"),
        "How long a record waits for its slice to fill up. A lower `local.retention.ms` or `segment.ms` shortens the wait.")
        .valid(Min(1)).added_later(),
    setting("tidemark.remote.cache.bytes", Long, Some("1073741824"), "The disk space for downloaded records.")
        .valid(Min(16 << 20)).added_later(),
    setting("tidemark.remote.delete.delay.ms", Long, Some("86400000"),
        "How long an object stays at least after its records were deleted. Recovery points are kept for half of this time.")
        .valid(Min(1)).added_later(),
    setting("tidemark.remote.recovery.ms", Long, Some("300000"), "The time between two recovery points, or -1 for none.")
        .valid(Min(-1)).added_later(),
    setting("remote.log.manager.copy.max.bytes.per.second", Long, Some("9223372036854775807"),
        "How many bytes of slices the broker uploads in a second, on average.")
        .dynamic(),
    setting("remote.log.manager.fetch.max.bytes.per.second", Long, Some("9223372036854775807"),
        "How many bytes it downloads in a second, on average.")
        .dynamic(),
    for_topics("local.retention.bytes"),
    for_topics("local.retention.ms"),
];
