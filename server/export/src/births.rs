//! Keeps the Sparkplug births of an incremental export, because retention may delete that of a node that stays connected.

use std::io::{Read, Write};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use ring::digest::{SHA256, digest};
use tidemark_table::Export;

use crate::{
    failure::Failure,
    files::{Files, OWN_FOLDER},
};

const INFLATED_BYTES_MAX: u64 = 256 << 20;

/// Gives an export the births in a file.
pub(crate) async fn restore(files: &impl Files, name: &str, export: &mut Export, topic: &str) -> Result<(), Failure> {
    let Some(decoder) = export.decoder() else { return Ok(()) };
    let name = format!("{OWN_FOLDER}/{}", name.replace('/', "_"));
    let mut births = Vec::new();
    let inflated = GzDecoder::new(&files.read(&name).await?[..]).take(INFLATED_BYTES_MAX).read_to_end(&mut births);
    let restored = inflated.map_err(|cause| cause.to_string()).and_then(|_| decoder.restore_births(topic, &births));
    restored.map_err(|cause| {
        Failure::new(format!("{} is damaged: {cause}", files.path(&name).display())).next("restore the file")
    })
}

/// Stores the births if an export has found new ones, and returns the name of their file.
pub(crate) async fn save(files: &impl Files, export: &mut Export, topic: &str) -> Result<Option<String>, Failure> {
    let Some(births) = export.decoder().and_then(|decoder| decoder.changed_births(topic)) else { return Ok(None) };
    let digits: String = digest(&SHA256, &births).as_ref()[..12].iter().map(|byte| format!("{byte:02x}")).collect();
    let name = format!("births-{digits}.cbor.gz");
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    let packed = encoder.write_all(&births).and_then(|()| encoder.finish())?;
    files.add(&format!("{OWN_FOLDER}/{name}"), packed).await?;
    Ok(Some(name))
}
