//! Writes and reads Avro files as Iceberg needs them.

use apache_avro::{Codec, DeflateSettings, Reader, Schema, Writer, schema::UnionSchema};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::objects::{Objects, damaged};
use crate::failure::Failure;

/// Returns a file with these records, and with these entries in its header.
pub(super) fn encode<T: Serialize>(schema: Value, header: &[(&str, String)], all: &[T]) -> Result<Bytes, Failure> {
    let encoded = || {
        let schema = with_maps(Schema::parse(schema)?)?;
        let codec = Codec::Deflate(DeflateSettings::default());
        // The default marker comes from the machine's random numbers. No reader searches for it.
        let mut writer =
            Writer::builder().schema(&schema).writer(Vec::new()).codec(codec).marker(*b"tidemark-iceberg").build()?;
        for (key, value) in header {
            writer.add_user_metadata((*key).to_owned(), value)?;
        }
        for one in all {
            writer.append_value(apache_avro::to_value(one)?.resolve(&schema)?)?;
        }
        writer.into_inner()
    };
    encoded().map(Bytes::from).map_err(|error| Failure::new(format!("a manifest cannot be encoded: {error}")))
}

pub(super) async fn read<T: DeserializeOwned>(objects: &Objects, url: &str) -> Result<Vec<T>, Failure> {
    let file = objects.read(url).await?;
    let decoded = || Reader::new(&file[..])?.map(|value| apache_avro::from_value(&value?)).collect::<Result<_, _>>();
    decoded().map_err(|error| damaged(url, error))
}

/// Marks each array without an id for its elements as a map. The library's parser would drop that logical type.
fn with_maps(mut schema: Schema) -> Result<Schema, apache_avro::Error> {
    match &mut schema {
        Schema::Array(array) if !array.attributes.contains_key("element-id") => {
            array.attributes.insert("logicalType".to_owned(), "map".into());
        }
        Schema::Union(union) => {
            *union = UnionSchema::new(union.variants().iter().cloned().map(with_maps).collect::<Result<_, _>>()?)?;
        }
        Schema::Record(record) => {
            for field in &mut record.fields {
                field.schema = with_maps(field.schema.clone())?;
            }
        }
        _ => {}
    }
    Ok(schema)
}
