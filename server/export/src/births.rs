//! Keeps the Sparkplug births of an incremental export, because retention may delete that of a node that stays connected.

use std::io::{self, Read, Write};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use tidemark_table::Export;

use crate::{
    failure::Failure,
    files::{Files, OWN_FOLDER, digits_of},
};

const INFLATED_BYTES_MAX: u64 = 256 << 20;

/// Gives an export the births in a file.
pub(crate) async fn restore(files: &impl Files, name: &str, export: &mut Export, topic: &str) -> Result<(), Failure> {
    if export.decoder().is_none() {
        return Ok(());
    }
    let name = format!("{OWN_FOLDER}/{}", name.replace('/', "_"));
    unpack(&files.read(&name).await?, export, topic).map_err(|cause| {
        Failure::new(format!("{} is damaged: {cause}", files.path(&name).display())).next("restore the file")
    })
}

/// Stores the births if an export has found new ones, and returns the name of their file.
pub(crate) async fn save(files: &impl Files, export: &mut Export, topic: &str) -> Result<Option<String>, Failure> {
    let Some(packed) = pack(export, topic)? else { return Ok(None) };
    let name = format!("births-{}.cbor.gz", digits_of(&packed));
    files.add(&format!("{OWN_FOLDER}/{name}"), packed).await?;
    Ok(Some(name))
}

/// Gives an export what [`pack`] has returned.
pub(crate) fn unpack(packed: &[u8], export: &mut Export, topic: &str) -> Result<(), String> {
    let mut births = Vec::new();
    GzDecoder::new(packed).take(INFLATED_BYTES_MAX).read_to_end(&mut births).map_err(|cause| cause.to_string())?;
    export.decoder().map_or(Ok(()), |decoder| decoder.restore_births(topic, &births))
}

/// Returns the births if an export has found new ones.
pub(crate) fn pack(export: &mut Export, topic: &str) -> io::Result<Option<Vec<u8>>> {
    let Some(births) = export.decoder().and_then(|decoder| decoder.changed_births(topic)) else { return Ok(None) };
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(&births)?;
    encoder.finish().map(Some)
}
