//! One run: the clients begin, the fault strikes and stays, and the limits hold until the victim serves again.

use std::{cell::RefCell, rc::Rc, time::Duration};

use tidemark::assembly::Settings;
use tidemark_client::{Client, admin::NewTopic, wire::devices::ManageDevicesRequest};
use tidemark_link::{Change, Invitation, Operator};
use tidemark_operations::health::ClusterState;
use tidemark_server::os::random::Random;
use tokio::{
    io::AsyncReadExt,
    task::spawn_local,
    time::{sleep, timeout},
};

use super::{
    fault::{Fault, LASTS},
    gateways, kafka,
    ledger::{Flow, Ledger, TOPIC},
};
use crate::{
    errands::{Errands, client_config},
    network::{AMQP_PORT, HTTP_PORT, KAFKA_PORT, LINK_PORT, MQTT_PORT, RAFT_PORT, STOMP_PORT, address_of, connect},
    plan::{EDGE, Plan, one_of},
    run, threads,
    trace::{self, Moment},
    world::{DATA, World},
};

const PAUSE_MAX: Duration = Duration::from_secs(5);
const EDGE_PAUSE_MAX: Duration = Duration::from_secs(30);
const REPORT_WITHIN: Duration = Duration::from_secs(15);
const SETTLES_WITHIN: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const OPTIONAL: [Flow; 10] = [
    Flow::Commit,
    Flow::Transaction,
    Flow::Http,
    Flow::Queue,
    Flow::Mqtt,
    Flow::MqttLogin,
    Flow::Amqp,
    Flow::Stomp,
    Flow::EdgeUp,
    Flow::EdgeDown,
];

struct Story {
    world: World,
    errands: Errands,
    ledger: Rc<Ledger>,
    fault: Fault,
    flows: Vec<Flow>,
    repairs: bool,
    /// The limit for the edge, once the limits hold.
    edge_pause_max: Option<Duration>,
}

/// Runs a seed, prints the hash of its trace and its counts, and ends the process. A failure is a panic.
pub fn run(seed: u64, prints: bool) -> bool {
    let folder = run::begin_with_folder(seed, prints);
    let mut story = Story::new(Fault::ALL[seed as usize % Fault::ALL.len()], Random::seeded(!seed));
    story.begin_flows();
    story.strike();
    let counts: String = story.ledger.done.borrow().iter().map(|(flow, count)| format!(" {flow:?}={count}")).collect();
    println!(
        "{:016x} Seconds={} Repairs={}{counts}",
        trace::summary().0,
        threads::now().as_secs(),
        u8::from(story.repairs)
    );
    run::end(&folder)
}

/// All times but that of the repair are the defaults.
fn settings(id: i32, loaded_max: u64, repairs: bool, token: Option<&str>) -> Settings {
    let mut settings = Settings::default();
    settings.set("node.id", &id.to_string());
    settings.set("log.dirs", DATA);
    settings.set("listeners", &address_of(id, KAFKA_PORT));
    settings.set("tidemark.http.listener", &address_of(id, HTTP_PORT));
    settings.set("offsets.topic.num.partitions", "2");
    settings.set("transaction.state.log.num.partitions", "1");
    if let Some(token) = token {
        settings.set("tidemark.join.token", token);
        return settings;
    }
    let ports = [
        ("raft.listener", RAFT_PORT),
        ("mqtt.listeners", MQTT_PORT),
        ("amqp.listeners", AMQP_PORT),
        ("stomp.listeners", STOMP_PORT),
        ("edge.listener", LINK_PORT),
    ];
    ports.into_iter().for_each(|(key, port)| settings.set(&format!("tidemark.{key}"), &address_of(id, port)));
    settings
        .set("controller.quorum.voters", &[1, 2, 3].map(|id| format!("{id}@{}", address_of(id, RAFT_PORT))).join(","));
    settings.set("default.replication.factor", "3");
    settings.set("tidemark.raft.loaded.max", &loaded_max.to_string());
    if repairs {
        settings.set("tidemark.repair.after.ms", "12000");
    }
    settings
}

async fn create(client: &Client, topic: &str, partitions: i32) {
    client
        .admin()
        .create_topics(&[NewTopic::new(topic).partitions(partitions)], false)
        .await
        .unwrap()
        .remove(0)
        .1
        .unwrap();
}

fn invitation(name: &str) -> Invitation {
    Invitation { name: name.to_owned(), valid_ms: 86_400_000, adopts: true, ..Invitation::default() }
}

fn tenant_request(method: &str) -> ManageDevicesRequest {
    let [method, resource, tenant] = [method, "tenants", "given-up"].map(str::to_owned);
    ManageDevicesRequest { method, resource, tenant, ..Default::default() }
}

async fn await_state(client: &Client, holds: impl Fn(&ClusterState) -> bool) -> ClusterState {
    loop {
        let state = ClusterState::query(&client.admin(), &client.with_own_connections().admin()).await.unwrap();
        tracing::info!(concerns = ?state.concerns(), "CHECK");
        if holds(&state) {
            return state;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn readiness(broker: i32) -> u16 {
    gateways::request(broker, "GET /ready?scope=broker", "").await.0
}

async fn await_readiness(broker: i32) {
    while readiness(broker).await != 200 {
        sleep(POLL_INTERVAL).await;
    }
}

async fn run_flow(ledger: Rc<Ledger>, flow: Flow) {
    let home = ledger.home;
    match flow {
        Flow::Kafka => kafka::stream(&ledger, flow, (home, TOPIC), (home, TOPIC)).await,
        Flow::EdgeUp => kafka::stream(&ledger, flow, (EDGE, "up"), (home, "site.up")).await,
        Flow::EdgeDown => kafka::stream(&ledger, flow, (home, "to.site.down"), (EDGE, "down")).await,
        Flow::Commit => kafka::commit(&ledger).await,
        Flow::Transaction => kafka::transact(&ledger).await,
        Flow::Http => gateways::http(&ledger).await,
        Flow::Queue => gateways::queue(&ledger).await,
        Flow::Mqtt => gateways::mqtt(&ledger).await,
        Flow::MqttLogin => gateways::mqtt_logins(&ledger).await,
        Flow::Amqp => gateways::amqp(&ledger).await,
        Flow::Stomp => gateways::stomp(&ledger).await,
    }
}

impl Story {
    fn new(fault: Fault, random: Random) -> Self {
        let plan = Rc::new(Plan {
            brokers: one_of(&random, if fault == Fault::Gone { &[4, 4, 5] } else { &[3, 3, 3, 3, 4, 5] }),
            sync_ms_max: one_of(&random, &[1, 10]),
            latency_max: Duration::from_millis(one_of(&random, &[1, 10])),
            ..Plan::of(&random)
        });
        let chosen = OPTIONAL.into_iter().filter(|_| fault != Fault::SlowDisks && random.one_in(3));
        let flows: Vec<_> = [Flow::Kafka].into_iter().chain(chosen).collect();
        let repairs = plan.brokers > 3 && !fault.is_harmless() && (fault == Fault::Gone || random.one_in(2));
        let ledger = Rc::new(Ledger::new(one_of(&random, &plan.core()), plan.brokers, Random::seeded(random.u64())));
        tracing::info!(?fault, ?flows, repairs, plan.brokers, ledger.home, "the run begins");
        let mut world = World::of_machines(&plan, plan.core().into_iter().chain([EDGE]), random);
        let errands = Errands::new(&mut world);
        world.kill(EDGE);
        for id in plan.core() {
            let loaded_max = plan.loaded_max;
            world.host(id).settings = Box::new(move || settings(id, loaded_max, repairs, None));
        }
        Self { world, errands, ledger, fault, flows, repairs, edge_pause_max: None }
    }

    /// Lets time pass until a new client of a broker has done something, and checks the limits meanwhile.
    #[track_caller]
    fn within<T: 'static>(&mut self, limit: Duration, broker: i32, job: impl AsyncFnOnce(Client) -> T + 'static) -> T {
        let result = Rc::new(RefCell::new(None));
        let done = result.clone();
        let config = client_config(broker, &self.world.random);
        self.errands.start(async move { drop(done.replace(Some(job(Client::connect(config).await.unwrap()).await))) });
        let Self { world, ledger, fault, edge_pause_max, .. } = self;
        let found = world.pass_until(limit.as_millis() as u64, |_, moments| {
            if let Some(of_edge) = *edge_pause_max {
                let is_busy = *fault == Fault::SlowDisks;
                let overdue = ledger.overdue(|flow| match flow {
                    _ if is_busy => LASTS,
                    Flow::EdgeUp | Flow::EdgeDown => of_edge,
                    _ => PAUSE_MAX,
                });
                assert_eq!(overdue, None, "a flow has waited too long during {fault:?}");
                let has_elected = moments.iter().any(|(moment, _)| *moment == Moment::Leadership);
                assert!(!(is_busy && has_elected), "slow disks on all brokers have caused an election");
            }
            result.take()
        });
        match found {
            Some(value) => value,
            None => panic!("this has not happened within {limit:?} of {fault:?}"),
        }
    }

    fn pass(&mut self, time: Duration) {
        self.within(SETTLES_WITHIN, self.ledger.home, async move |_| sleep(time).await);
    }

    fn begin_flows(&mut self) {
        let Ledger { home, partitions, .. } = *self.ledger;
        let has_edge = self.flows.iter().any(|flow| *flow >= Flow::EdgeUp);
        let has_stomp = self.flows.contains(&Flow::Stomp);
        self.within(SETTLES_WITHIN, home, async move |client| {
            await_state(&client, |state| state.brokers.len() == partitions as usize && state.concerns().is_empty())
                .await;
            for (topic, _) in [(TOPIC, true), (gateways::STOMP_TOPIC, has_stomp), ("to.site.down", has_edge)]
                .into_iter()
                .filter(|(_, is_used)| *is_used)
            {
                create(&client, topic, partitions).await;
            }
        });
        if has_edge {
            let invite =
                async |client| Operator(client).change(Change::Invite(invitation("site"))).await.unwrap().token;
            let token = self.within(SETTLES_WITHIN, home, invite);
            self.world.host(EDGE).settings = Box::new(move || settings(EDGE, 0, false, token.as_deref()));
            self.world.start(EDGE);
            self.within(SETTLES_WITHIN, EDGE, async move |client| create(&client, "up", partitions).await);
        }
        let ledger = self.ledger.clone();
        let flows = self.flows.clone();
        self.within(SETTLES_WITHIN, home, async move |client| {
            // The first login creates topics.
            gateways::log_in(home, "first").await;
            flows.iter().for_each(|flow| drop(spawn_local(run_flow(ledger.clone(), *flow))));
            let is_warm = |flow: &Flow| ledger.done.borrow().get(flow) > Some(&6);
            let are_warm = || flows.iter().all(is_warm) && ledger.overdue(|_| POLL_INTERVAL).is_none();
            await_state(&client, |state| are_warm() && state.concerns().is_empty()).await;
            for id in 1..=partitions {
                await_readiness(id).await;
            }
        });
    }

    /// Returns the victim, and the other end of its link. The controller and the edge's broker are chosen more often.
    fn aim(&mut self, controller: Option<i32>) -> (i32, i32) {
        let home = self.ledger.home;
        let uplink = async |client| Operator(client).describe(None).await.unwrap().uplink.unwrap().connected_to;
        let address = self.world.is_up(EDGE).then(|| self.within(PAUSE_MAX, EDGE, uplink)).flatten();
        let brokers = self.world.plan.core();
        let linked = brokers.iter().copied().find(|id| address == Some(address_of(*id, LINK_PORT)));
        let choose = |but| {
            let choices = brokers.iter().copied().chain(controller).chain(linked).filter(|id| *id != but);
            one_of(&self.world.random, &Vec::from_iter(choices))
        };
        let victim = choose(home);
        self.edge_pause_max = Some(if linked == Some(victim) { EDGE_PAUSE_MAX } else { PAUSE_MAX });
        (victim, choose(victim))
    }

    fn strike(&mut self) {
        let Self { fault, .. } = *self;
        let home = self.ledger.home;
        let controller =
            self.within(PAUSE_MAX, home, async |client| client.admin().describe_quorum().await.unwrap().leader_id);
        let (victim, other) = self.aim(controller);
        let ledger = self.ledger.clone();
        let (mut events, mut session, attempt, operator) = self.within(PAUSE_MAX, victim, async move |client| {
            spawn_local(async move { kafka::distrust(&ledger, victim).await });
            let attempt = connect(address_of(victim, MQTT_PORT)).await.unwrap();
            (gateways::event_stream(victim).await, gateways::subscribe(victim, "stranded").await, attempt, client)
        });
        // Each of these requests occupies its connection.
        let [second, third] = [(); 2].map(|()| self.within(PAUSE_MAX, victim, async |client| client));
        self.pass(Duration::from_millis(self.world.random.between(1500, 2500)));
        fault.cause(&mut self.world, victim, other);
        let ends = threads::now() + fault.lasts();
        self.within(REPORT_WITHIN, home, async move |client| {
            let command = async {
                if fault.cuts_off() {
                    create(&operator, "asked-at-the-victim", 1).await;
                }
            };
            let given_up = async {
                if fault.cuts_off() {
                    let (admin, request, link) = (second.admin(), tenant_request("POST"), Operator(third));
                    let (tenant, edge) = tokio::join!(
                        admin.manage_devices(&request, PAUSE_MAX),
                        link.change(Change::Invite(invitation("given-up")))
                    );
                    assert!(!tenant.is_ok_and(|response| response.status < 500) && edge.is_err());
                }
            };
            // The victim is not yet known to fail, so it is named as a first leader. The response waits for all leaders.
            let new_topic = async {
                if controller != Some(victim) && fault != Fault::SlowDisks {
                    let creator = client.with_own_connections();
                    timeout(PAUSE_MAX, create(&creator, "new", 4)).await.expect("a new topic gets its leaders in time");
                }
            };
            tokio::join!(command, new_topic, given_up, gateways::give_up_login(attempt, "moved"));
            if let Some(cause) = fault.report(victim, other) {
                await_state(&client, |state| state.concerns().iter().any(|one| one.message.contains(&cause))).await;
            }
            if fault.spares_clients() && !fault.is_harmless() {
                let _ = events.read_to_end(&mut Vec::new()).await;
                let _ = session.read_to_end(&mut Vec::new()).await;
            }
        });
        for id in self.world.plan.core().into_iter().filter(|id| *id != victim || fault.spares_clients()) {
            self.pass(POLL_INTERVAL);
            let wanted = if id == victim && !fault.is_harmless() { 503 } else { 200 };
            assert_eq!(
                self.within(PAUSE_MAX, home, async move |_| readiness(id).await),
                wanted,
                "the probe of broker {id} during {fault:?}"
            );
        }
        self.within(PAUSE_MAX, home, async |client| client.admin().list_groups().await.unwrap());
        let mut moved = self.within(SETTLES_WITHIN, home, async move |_| gateways::log_in_at_last(home, "moved").await);
        if self.repairs {
            self.await_repair(victim);
        }
        self.pass(ends.saturating_sub(threads::now()));
        Fault::heal(&mut self.world);
        self.within(SETTLES_WITHIN, home, async move |client| {
            let mut returned = gateways::log_in_at_last(victim, "returned").await;
            await_state(&client, |state| state.concerns().is_empty()).await;
            await_readiness(victim).await;
            sleep(PAUSE_MAX).await;
            if fault.cuts_off() {
                let tenant = client.admin().manage_devices(&tenant_request("GET"), PAUSE_MAX).await.unwrap();
                let edge = Operator(client).describe(Some("given-up".to_owned())).await;
                assert!(tenant.status == 404 && edge.is_err(), "a change that has failed was made later");
            }
            assert!(gateways::has_session(&mut moved).await, "a login that was given up has taken the session back");
            assert!(gateways::has_session(&mut returned).await, "the victim has accepted a session too early");
        });
    }

    fn await_repair(&mut self, victim: i32) {
        let is_replaced = move |state: &ClusterState| {
            state.broker(victim).is_some_and(|one| one.holds == 0 && one.role == "observer")
        };
        let state =
            self.within(SETTLES_WITHIN, self.ledger.home, async move |client| await_state(&client, is_replaced).await);
        assert_eq!(state.brokers.iter().filter(|one| one.role != "observer").count(), 3);
        assert!(state.partitions.iter().all(|one| one.replicas.len() == 3));
    }
}
