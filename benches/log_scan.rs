//! How much faster do the offline tools verify a segment that is mapped than one that is read?
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{path::Path, process::ExitCode, time::Instant};

use rig::{Durability, Failure, Kind, Options, Server, Shape, Topics, median};
use tidemark_server::{log::FrameScan, os::disk::RealDisk};

fn main() -> ExitCode {
    rig::bench("log_scan: the checksums of a segment in the page cache, mapped and read", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    println!("| batch bytes | read MB/s | mapped MB/s | ratio |\n| --- | --- | --- | --- |");
    for (batch_bytes, mb) in [(1024, 100), (16_384, 500), (1_000_000, 500)] {
        let shape = Shape { name: "", value_bytes: 900, batch_bytes, partitions: 1, mb: options.mb.unwrap_or(mb) };
        let mut server = Server::start(Kind::Tidemark, options)?;
        Topics::of(&server)?.create("t", 1, Durability::PageCache, &[])?;
        rig::produce(&server, "t", &shape)?;
        server.stop()?;
        let segment = server.data().join("t-0/00000000000000000000.log");
        let (mut read, mut mapped) = (Vec::new(), Vec::new());
        for _ in 0..options.rounds {
            read.push(mb_per_s(&segment, |scan| scan)?);
            mapped.push(mb_per_s(&segment, FrameScan::with_mapping)?);
        }
        let (read, mapped) = (median(&read), median(&mapped));
        println!("| {batch_bytes} | {read:.0} | {mapped:.0} | {:.2} |", mapped / read);
    }
    Ok(())
}

fn mb_per_s(segment: &Path, choose: fn(FrameScan) -> FrameScan) -> Result<f64, Failure> {
    let (since, mut scan) = (Instant::now(), choose(FrameScan::open(&RealDisk, segment)?));
    while scan.next_scanned()?.is_some() {}
    Ok(scan.size() as f64 / 1e6 / since.elapsed().as_secs_f64())
}
