//! All that a tenant can own, from its grant to the next tenant with the same name.

use harness::{free_address, http::Http, until};

use super::setup::*;
use crate::{
    amqp::setup::log_in,
    edge::{
        managed::apply,
        sites::{await_output, await_values, core, invite, site},
    },
    program::CommandOutput,
    security::fixture::SecureBroker,
};

const PASSWORD: &str = "a-long-password";

/// A kind of thing that the tenant `acme` can own.
struct Owned {
    /// What its administrator runs to get one.
    grant: &'static str,
    /// The same outside the tenant.
    foreign: &'static str,
    /// A command that is refused once `N` has counted up to a limit, and words of the refusal.
    limit: Option<(&'static str, &'static str)>,
    /// The command with which an operator sees it, and its name there.
    shown: (&'static str, &'static str),
    /// Whether a deletion without a purge keeps it.
    stays: bool,
}

const OWNED: [Owned; 9] = [
    Owned {
        grant: "topic create acme.in",
        foreign: "topic create shop.x",
        limit: None,
        shown: ("topic list", "acme.in"),
        stays: true,
    },
    Owned {
        grant: "route add acme.r --from acme.in --to acme.out",
        foreign: "route add x --from shop.t --to acme.out",
        limit: Some(("route add acme.rN --from acme.in --to acme.out", "routes")),
        shown: ("route list", "acme.r"),
        stays: false,
    },
    Owned {
        grant: "queue set acme.w --dead-letters acme.dlq",
        foreign: "queue set acme.w --dead-letters shop.t",
        limit: None,
        shown: ("topic list", "acme.dlq"),
        stays: true,
    },
    Owned {
        grant: "queue set acme.v --dead-letters dlq.acme.v",
        foreign: "queue set acme.v --dead-letters dlq.shop.v",
        limit: Some(("topic create dlq.acme.N", "--partitions")),
        shown: ("topic list", "dlq.acme.v"),
        stays: true,
    },
    Owned {
        grant: "user create acme.bob",
        foreign: "user create shop.eve",
        limit: Some(("user create acme.uN", "users")),
        shown: ("user list", "acme.bob"),
        stays: false,
    },
    Owned {
        grant: "acl allow acme.bob read acme.in",
        foreign: "acl allow acme.bob read shop.t",
        limit: None,
        shown: ("acl list", "acme.bob"),
        stays: false,
    },
    Owned {
        grant: "tenant set acme --add-administrator acme.bob",
        foreign: "tenant set acme --add-administrator sam",
        limit: None,
        shown: ("tenant list", "acme.bob"),
        stays: false,
    },
    Owned {
        grant: "device create acme pump",
        foreign: "device create shop pump",
        limit: Some(("device create acme dN", "devices")),
        shown: ("device list acme", "pump"),
        stays: false,
    },
    Owned {
        grant: "topic config set hono.event.acme retention.ms=777000",
        foreign: "topic config set hono.event.acme cleanup.policy=compact",
        limit: None,
        shown: ("topic config get hono.event.acme", "777000"),
        stays: true,
    },
];

fn run_as(broker: &SecureBroker, user: &str, line: &str) -> CommandOutput {
    broker.workspace.run_with_input(&format!("{line} --client-config {user}.properties"), PASSWORD)
}

fn two_tenants(settings: &str) -> SecureBroker {
    let broker = SecureBroker::start(settings);
    ["ann", "sam"].iter().for_each(|user| broker.add_user(user, PASSWORD));
    for line in [
        "tenant create acme --user ann --partitions 6 --max-devices 3",
        "tenant create shop --user sam",
        "topic create shop.t",
    ] {
        broker.run(line).success();
    }
    broker
}

#[test]
fn every_kind_of_thing_is_granted_limited_deleted_and_kept_from_the_next_tenant() {
    let broker = two_tenants("");
    let exists = |(line, name): (&str, &str)| broker.run(line).out.contains(name);
    for Owned { grant, foreign, limit, shown, .. } in OWNED {
        run_as(&broker, "ann", grant).success();
        assert!(exists(shown), "{grant}");
        assert_ne!(run_as(&broker, "ann", foreign).code, Some(0), "{foreign}");
        assert_ne!(run_as(&broker, "sam", grant).code, Some(0), "{grant} by another tenant");
        if let Some((line, words)) = limit {
            let mut attempts = (0..110).map(|count| run_as(&broker, "ann", &line.replace('N', &count.to_string())));
            attempts.find(|outcome| outcome.code != Some(0)).expect(line).fails_with(words);
        }
    }
    run_as(&broker, "sam", "route add shop.r --from shop.t --to shop.u").success();
    run_as(&broker, "sam", "route add acme.alarm --from shop.t --to shop.u").fails_with("are reserved");
    run_as(&broker, "ann", "user delete acme.bob").fails_with("--remove-administrator acme.bob");
    broker.run("tenant set shop --plain-mqtt").success();
    run_as(&broker, "sam", "acl allow * write --mqtt tele/# --tenant shop").success();
    run_as(&broker, "sam", "tenant set shop --max-devices 99999").failed();
    let described = run_as(&broker, "ann", "tenant describe acme").success();
    for part in ["acme.in", "acme.r", "dlq.acme.v", "acme.bob", "hono.event.acme", "3 used, at most 3"] {
        assert!(described.contains(part) && !described.contains("shop"), "{part} in {described}");
    }

    assert!(broker.run("tenant delete acme --purge").success().contains("nothing was changed"));
    assert!(broker.run("tenant delete acme").err.contains("The topic acme.in stays"));
    OWNED.iter().for_each(|own| assert_eq!(exists(own.shown), own.stays, "{}", own.grant));
    broker.run("tenant create acme --user sam").fails_with("--purge");
    broker.run("tenant delete acme --purge --yes").success();
    broker.run("tenant create acme --user sam").success();
    OWNED.iter().for_each(|own| assert!(!exists(own.shown), "{}", own.grant));
    run_as(&broker, "ann", "consume hono.event.acme").failed();
    assert!(exists(("route list", "shop.r")));
}

#[test]
fn an_offline_site_gives_nothing_of_a_former_tenant_to_the_next() {
    let core = SecureBroker::start(&format!("tidemark.edge.listener={}", free_address()));
    let mut edge = with_ports(site(&format!("--join {}", core.run("edge invite plant").success().trim()))).start();
    core.run("tenant create farm --user ann --edge plant").success();
    let pump = Device::of(&core.run("device create farm pump --json").success());
    until("the device is at the edge", || pump.post(&edge) == 202);
    until("its reading has arrived", || core.run("consume plant.hono.telemetry.farm").out == "x\n");
    edge.terminate();
    core.run("tenant delete farm").success();
    for topic in core.run("topic list").success().split_whitespace().filter(|word| word.ends_with(".farm")) {
        core.run(&format!("topic delete {topic}")).success();
    }
    core.run("tenant create farm --user bob --edge plant").fails_with("may still have records");
    core.run("tenant create farm --edge plant").success();
    core.run("tenant set farm --user bob").fails_with("an earlier tenant");
    core.run("tenant delete farm --purge --yes").success();
    for flag in ["", " --adopt"] {
        core.run(&format!("tenant create farm --user bob --edge plant{flag}")).fails_with("has yet to purge");
    }

    let edge = edge.restart();
    until("the site has purged", || core.run("tenant create farm --user bob --edge plant").code == Some(0));
    let next = Device::of(&core.run("device create farm valve --json").success());
    until("the new device is at the edge", || next.begin(&edge, "POST /telemetry", &[], "new").receive().status == 202);
    until("only the new reading is there", || core.run("consume plant.hono.telemetry.farm").out == "new\n");
    assert_eq!(pump.post(&edge), 401);
    until("no loss is reported", || core.run("cluster status --check").code == Some(0));
}

#[test]
fn a_purge_at_an_offline_site_leaves_nothing_and_is_no_loss() {
    let core = core("").start();
    let mut edge = with_ports(site(&format!("--join {}", invite(&core, "plant")))).start();
    cli(&core, "tenant create farm --edge plant").success();
    let pump = Device::add(&core, "farm pump");
    until("the device is at the edge", || pump.post(&edge) == 202);
    cli(&core, "device command farm pump delivered --ttl 1h").success();
    assert_eq!(pump.next_command(&edge, 30).unwrap(), "delivered");
    await_output(&edge, "consume __mirror_state", "to.plant.hono.remote_command.farm");
    cli(&edge, "device command farm pump local --ttl 1h").success();
    await_output(&core, "topic list", "plant.hono.command.farm");
    cli(&edge, "route add own --from hono.telemetry.farm --to readings").success();
    edge.terminate();
    cli(&core, "device command farm pump queued --ttl 1h").success();
    apply(&core, "select = {}\ntopics.\"hono.event.farm\" = {}", "--yes").success();
    cli(&core, "tenant delete farm --purge --yes").fails_with("the document bakeries names the topic hono.event.farm");
    cli(&core, "edge settings delete bakeries --yes").success();
    cli(&core, "tenant delete farm --purge --yes").success();
    assert!(!cli(&core, "topic list").success().contains(".farm"));

    let edge = edge.restart();
    until("the site has purged", || cli(&core, "tenant describe farm").code == Some(1));
    assert_eq!([&core, &edge].map(|broker| cli(broker, "cluster losses --json").success()), ["", ""]);
    assert_eq!(cli(&edge, "route list --json").success(), "");
}

#[test]
fn a_purge_spares_the_copies_of_a_tenant_that_an_edge_has_created() {
    let core = SecureBroker::start(&format!("tidemark.edge.listener={}", free_address()));
    let edge = with_ports(site(&format!("--join {}", core.run("edge invite shop").success().trim()))).start();
    cli(&edge, "tenant create farm").success();
    assert_eq!(Device::add(&edge, "farm pump").post(&edge), 202);
    until("the reading has arrived", || core.run("consume shop.hono.telemetry.farm").out == "x\n");
    core.run("tenant create farm --user ann --edge shop").fails_with("may have such a tenant of its own");
    core.run("tenant delete farm --purge --yes").fails_with("there is no tenant");
    assert_eq!(core.run("consume shop.hono.telemetry.farm").success(), "x\n");
    let notes = core.run("tenant create farm --edge shop").err;
    assert!(notes.contains("takes over the records in") && notes.contains("shop.hono.telemetry.farm"), "{notes}");
}

#[test]
fn a_tenant_that_an_offline_edge_has_created_gives_nothing_to_one_of_the_core() {
    let core = SecureBroker::start(&format!("tidemark.edge.listener={}", free_address()));
    let (token, data) = (core.run("edge invite shop").success(), tempfile::tempdir().unwrap());
    let mut edge = with_ports(site("")).data(data.path()).start();
    cli(&edge, "tenant create farm").success();
    assert_eq!(Device::add(&edge, "farm pump").post(&edge), 202);
    for id in ["moved", "late", "other", "gone"] {
        cli(&edge, &format!("tenant create {id}")).success();
        assert_eq!(Device::add(&edge, &format!("{id} pump")).post(&edge), 202);
    }
    edge.terminate();
    core.add_user("ann", PASSWORD);
    for line in [
        "edge invite mill",
        "tenant create moved --user ann --edge shop --add-edge mill",
        "tenant set moved --remove-edge shop",
        "tenant create late --edge shop",
        "tenant create gone --user ann --edge shop",
        "tenant delete gone --purge --yes",
        "tenant create other --user ann --edge mill",
    ] {
        core.run(line).success();
    }
    core.run("tenant create farm --user ann --edge shop").success();
    core.add_user("farm.bob", PASSWORD);
    run_as(&core, "ann", "acl allow farm.bob read shop.hono.telemetry.farm").success();

    let _edge = with_ports(site(&format!("--join {}", token.trim()))).data(data.path()).start();
    let read = "consume shop.hono.telemetry.farm";
    until("the reading has arrived", || core.run(read).out == "x\n");
    assert_eq!(["ann", "farm.bob"].map(|user| run_as(&core, user, read).out), ["", ""]);
    assert_ne!(run_as(&core, "ann", "acl allow farm.bob read shop.hono.telemetry.farm").code, Some(0));
    let late = core.run("tenant set late --user ann");
    assert!(late.err.contains("only with --adopt"), "{late:?}");
    for line in ["moved", "late", "other", "gone"].map(|id| read.replace("farm", id)) {
        until("the reading has arrived", || core.run(&line).out == "x\n");
        assert_eq!(run_as(&core, "ann", &line).out, "", "{line}");
    }
    until("the purge has ended", || core.run("tenant describe gone").code == Some(1));
    core.run("tenant create gone --user ann --edge shop").fails_with("may have such a tenant of its own");
    core.run("tenant set other --add-edge shop").fails_with("may have such a tenant of its own");
    let report = "(farm at shop, late at shop, moved at shop); `tidemark tenant set farm --adopt`";
    until("the check reports it", || core.run("cluster status").out.contains(report));
    core.run("tenant set late --adopt").success();
    core.run("tenant delete late").success();
    assert!(!core.run("acl list").success().contains(".late"));
    core.run("tenant delete moved --purge --yes").success();
    assert!(!core.run("tenant describe moved").success().contains("shop"));
    assert_eq!(core.run(&read.replace("farm", "moved")).success(), "x\n");
    assert_eq!(core.run("cluster status --check").code, Some(1));
    core.run("tenant set farm --adopt").success();
    assert_eq!(run_as(&core, "ann", read).success(), "x\n");
    until("the check passes", || core.run("cluster status --check").code == Some(0));
}

#[test]
fn the_id_of_an_edges_own_tenant_is_free_after_the_advised_steps() {
    let core = SecureBroker::start(&format!("tidemark.edge.listener={}", free_address()));
    let edge = with_ports(site(&format!("--join {}", core.run("edge invite shop").success().trim()))).start();
    cli(&edge, "tenant create farm").success();
    assert_eq!(Device::add(&edge, "farm pump").post(&edge), 202);
    until("the reading has arrived", || core.run("consume shop.hono.telemetry.farm").out == "x\n");
    until("all four topics have arrived", || core.run("topic list").success().matches(".farm").count() == 4);
    let create = || core.run("tenant create farm --user ann --edge shop");
    create().fails_with("`tidemark tenant delete farm --purge` at the edge");
    cli(&edge, "tenant delete farm --purge --yes").success();
    create().fails_with("shop.hono.telemetry.farm");
    for kind in ["command", "command_response", "event", "telemetry"] {
        core.run(&format!("topic delete shop.hono.{kind}.farm")).success();
    }
    create().success();
    assert_eq!(core.run("consume shop.hono.telemetry.farm").out, "");
}

#[test]
fn a_tenant_has_several_sites_at_which_its_quota_holds() {
    let core = core("").start();
    let [a, b] = ["a", "b"].map(|name| with_ports(site(&format!("--join {}", invite(&core, name)))).start());
    cli(&core, "tenant create acme --edge a --add-edge b --quota 10kB").success();
    cli(&core, "device create acme x --edge c").fails_with("--add-edge c");
    let (first, second) = (Device::add(&core, "acme pump"), Device::add(&core, "acme valve --edge b"));
    until("each device is at its site", || second.post(&b) == 202);
    until("each device is at its site", || first.post(&a) == 202);
    assert_eq!([first.post(&b), second.post(&a)], [401; 2]);
    await_values(&core, "b.hono.telemetry.acme", "x");

    cli(&core, "tenant set acme --remove-edge b").fails_with("device move acme valve");
    cli(&core, "device move acme valve a").success();
    until("the device has moved", || second.post(&a) == 202 && second.post(&b) == 401);
    await_output(&a, "quota list", "tenant:acme");
    let large = "x".repeat(2000);
    let is_throttled = |_| first.begin(&a, "POST /telemetry", &[], &large).receive().status == 429;
    assert!((0..500).any(is_throttled));
}

#[tokio::test]
async fn a_tenants_user_reads_its_events_over_amqp_without_further_acls() {
    let broker = two_tenants("tidemark.amqp.listeners=amqp://127.0.0.1:0\ntidemark.amqp.login.required=true");
    let mut ann = log_in(broker.port("amqp"), "ann", PASSWORD).await.unwrap();
    for address in ["event/acme", "telemetry/acme"] {
        ann.receiver(address, 1).await.unwrap();
    }
    ann.receiver("event/shop", 1).await.unwrap_err();
}

#[test]
fn the_consumers_of_one_tenant_leave_room_for_another() {
    let broker = two_tenants(
        "tidemark.http.listener=http://127.0.0.1:0\ntidemark.http.login.required=true\ntidemark.http.consumers.max=8",
    );
    let create = |user: &str, tenant: &str| {
        let (mut http, login) = (Http::connect(broker.https()), Device::with(user, PASSWORD).basic());
        let headers = [("Authorization", &*login), ("Content-Type", "application/vnd.kafka.v2+json")];
        http.send("POST", &format!("/consumers/{tenant}.g"), &headers, b"{}");
        http.receive().status
    };
    assert_eq!((0..9).map(|_| create("ann", "acme")).find(|status| *status != 200), Some(429));
    assert_eq!(create("sam", "shop"), 200);
}
