//! After a restore of the core, its operator decides again who is in and who is out.

use harness::rig::{WALL_CLOCK, WallClock};

use super::setup::*;
use crate::{
    devices::setup::{Device, with_ports},
    edge::sites::status,
};

#[test]
fn the_registry_at_an_edge_becomes_that_of_the_restored_core() {
    let options = with_ports(core("--set tidemark.edge.copies.continue=false"));
    let old = options.clone().start();
    let edge = with_ports(site(&format!("--join {}", invite(&old, "a")))).start();
    await_state(&old, "a", "online");
    let without_tenant = Backups::of(&old);
    cli(&old, "tenant add acme --edge a").success();
    let [stays, disabled] = ["acme stays", "acme disabled"].map(|device| Device::add(&old, device));
    let backups = Backups::of(&old);
    let forgotten = Device::add(&old, "acme forgotten");
    until("the edge knows the devices", || forgotten.post(&edge) == 202);

    let core = replaced(options.clone(), &backups, old);
    cli(&core, "device disable acme disabled").success();
    let added = Device::add(&core, "acme added");
    until("the edge has the core's registry", || {
        assert_eq!(stays.post(&edge), 202);
        [&added, &disabled, &forgotten].map(|device| device.post(&edge)) == [202, 404, 401]
    });
    assert!(cli(&core, "backup confirm").err.contains("a device that was disabled"));
    await_health(&core);

    let _core = replaced(options, &without_tenant, core);
    until("the tenant is gone", || stays.post(&edge) == 401);
}

#[test]
fn a_restore_names_its_risks_and_a_refused_edge_is_admitted_by_its_fingerprint() {
    let options = core("");
    let old = options.clone().start();
    let _revoked = join(&old, "revoked", "");
    let backups = Backups::of(&old);
    cli(&old, "edge revoke revoked").success();
    let (later, _unwanted) = (join(&old, "later", ""), join(&old, "unwanted", ""));
    let fingerprint = status(&old, "later")["fingerprint"].as_str().unwrap_or_default().to_owned();
    produce(&later, "t", "1");

    let restored = backups.run(&site("").start(), "restore --other-cluster-id").err;
    let core = replaced(options, &backups, old);
    for said in [restored, cli(&core, "backup confirm").err] {
        assert!(said.contains("revoke it again") && said.contains("tidemark edge admit"), "{said}");
    }
    cli(&core, "edge revoke revoked").success();
    await_problem(&core, "calls itself later is refused");
    await_output(&core, "edge list --refused", &fingerprint);
    cli(&core, &format!("edge admit unwanted {fingerprint}")).fails_with("no key with this fingerprint");
    follow_advice(&core, &cli(&core, "edge list").success(), "edge admit later", "");
    await_values(&core, "later.t", "1");
    follow_advice(&core, &await_problem(&core, "calls itself unwanted"), "edge revoke", "");
    await_health(&core);
    cli(&core, "edge remove unwanted").success();
}

#[test]
fn an_image_with_an_old_key_is_admitted_without_a_visit() {
    let core = core("").start();
    let (image, edge) = Image::of(join(&core, "a", ""));
    cli(&core, "edge rotate a").success();
    until("the key is renewed", || status(&core, "a")["renewal_pending"] == false);
    let edge = image.roll_back(edge);
    produce(&edge, "t", "1");
    await_output(&core, "edge status a", "edge admit a");
    follow_advice(&core, &cli(&core, "edge status a").success(), "edge admit", "");
    await_values(&core, "a.t", "1");
}

#[test]
fn a_backup_from_before_the_yearly_renewal_has_the_cores_next_key() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("clock");
    let (clock, options) = (WallClock::right(&file), core("").environment(WALL_CLOCK, file));
    let old = options.clone().start();
    let edge = join(&old, "a", "");
    let backups = Backups::of(&old);
    clock.jump(400 * 86_400_000);
    let old = old.restart();
    until("both keys are renewed", || status(&old, "a")["renewal_pending"] == false);
    let core = replaced(options, &backups, old);
    produce(&edge, "t", "1");
    await_values(&core, "a.t", "1");
}

#[test]
fn a_machine_that_returns_under_another_name_brings_its_records_and_loses_its_devices() {
    let (core, home) = (core("").start(), tempfile::tempdir().unwrap());
    let named =
        |name| with_ports(site(&format!("--join {}", invite(&core, name)))).data(home.path().join("data")).start();
    let mut edge = named("a");
    cli(&core, "tenant add acme --edge a").success();
    let pump = Device::add(&core, "acme pump");
    cli(&core, "device command acme pump dose 5ml --ttl 1h").success();
    produce(&core, "to.a.jobs", "1");
    produce(&edge, "t", "reading");
    await_values(&edge, "hono.remote_command.acme", "5ml");
    await_values(&edge, "jobs", "1");
    until("the edge knows the device", || pump.post(&edge) == 202);
    edge.kill();

    let edge = named("old");
    assert!(pump.ask(&edge, "GET /command?wait=5").header("hono-command").is_none());
    await_values(&core, "old.t", "reading");
    until("the device is refused", || pump.post(&edge) == 401);
    cli(&core, "tenant add other --edge old").success();
    let valve = Device::add(&core, "other valve");
    produce(&core, "to.old.jobs", "2");
    await_values(&edge, "jobs", "1 2");
    until("the edge has its new devices", || valve.post(&edge) == 202);
}
