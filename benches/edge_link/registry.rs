//! A core of three processes with a million registered devices, each with a password.

use std::time::Instant;

use harness::http::Http;

use crate::{
    core_brokers::Core,
    rig::{Failure, Options},
};

const TENANTS: usize = 10;

pub fn run(options: &Options) -> Result<(), Failure> {
    let mut core = Core::start(options)?;
    let each = options.count.unwrap_or(1_000_000).div_ceil(TENANTS);
    let csv = (0..each).fold("id\n".to_owned(), |rows, number| rows + &format!("device-{number}\n"));
    let mut seconds = Vec::new();
    for tenant in (0..TENANTS).map(|number| format!("t{number}")) {
        let begun = Instant::now();
        options.import_devices(&core.brokers[0], &tenant, &csv)?;
        seconds.push(begun.elapsed().as_secs_f64());
    }
    let (all, ratio) = (seconds.iter().sum::<f64>(), seconds[TENANTS - 1] / seconds[0]);
    println!(
        "| {TENANTS} imports of {each} devices | {all:.0} s; the last ÷ the first: {ratio:.2} | {} |",
        core.usage()?
    );
    core.print_idle(options)?;
    let begun = Instant::now();
    core.restart()?;
    for broker in &core.brokers {
        harness::until("the broker knows the last device", || {
            Http::open(broker).get(&format!("/v1/devices/t{}/device-{}", TENANTS - 1, each - 1)).status == 200
        });
    }
    println!(
        "| kill -9 of all three | all know the devices after {:.1} s | {} |",
        begun.elapsed().as_secs_f64(),
        core.usage()?
    );
    Ok(())
}
