"""promtool makes every alert fire, and a real Prometheus answers every query of the dashboards."""

import json
import re
from subprocess import DEVNULL

import yaml
from commands import DEPLOY, ROOT, TIDEMARK, attempt, run, running, until

FOLDER = DEPLOY / "monitoring"
RULES = {
    rule["alert"].removeprefix("Tidemark"): rule
    for rule in yaml.safe_load((FOLDER / "alerts.yaml").read_text())["groups"][0]["rules"]
}
MINUTES = 740

# For each series, its first value and its change per minute when all is well.
HEALTHY = {
    "up": "1+0",
    "controller_active": "1+0",
    "disk_total_bytes": "100000+0",
    "disk_usable_bytes": "30000-1",
    'journal_sync_seconds_bucket le="0.1"': "0+100",
    'journal_sync_seconds_bucket le="1"': "0+100",
    'journal_sync_seconds_bucket le="+Inf"': "0+100",
    "open_files_max": "1000+0",
    "time_seconds": "0+60",
    "certificate_expiry_days": "90+0",
    "group_lag_records": "90000-10",
    "edge_online": "1+0",
    "edge_lag_up_records": "90000-10",
    "edge_disk_usable_bytes": "9000000000+0",
    "mirror_gap_offsets_total": "7+0",
}
# The alerts that one changed series must cause. A series that is not above is 0 when all is well.
FAULTS = [
    ("NoController", "controller_active", "0+0"),
    ("PartitionsOffline", "partitions_offline", "1+0"),
    ("PartitionsUnderMinIsr", "partitions_under_min_isr", "1+0"),
    ("WritesRefused", 'request_errors_total api="Produce",error="KafkaStorageError"', "0+5"),
    ("LogDamaged", "log_damages", "1+0"),
    ("LogDamaged", "replicas_down", "1+0"),
    ("MirrorGap", "mirror_gap_offsets_total", "0+0x730 9+0"),
    ("MirrorGap", "mirror_gap_offsets_total", "_x730 9+0"),
    ("BrokerUnreachable", "up", "0+0"),
    ("NoTargets", "up", "1+0x700 _"),
    ("NoTargets", "up", "_"),
    ("BrokerFenced", "brokers_fenced", "1+0"),
    ("UnderReplicated", "partitions_under_replicated", "1+0"),
    ("DiskFilling", "disk_usable_bytes", "50000-30"),
    ("DiskFilling", "disk_usable_bytes", "4000+0"),
    ("SlowSyncs", 'journal_sync_seconds_bucket le="0.1"', "0+90"),
    ("OpenFilesHigh", "open_files", "950+0"),
    ("ClockWrong", "clock_behind", "1+0"),
    ("ClockWrong", "time_seconds", "45+60"),
    ("RecordsExpiredOnArrival", "records_expired_on_arrival_total", "0+1"),
    ("CertificateExpiring", "certificate_expiry_days", "5+0"),
    ("ConsumerLagGrowing", "group_lag_records", "0+100"),
    ("RouteFailing", "routes_failing", "1+0"),
    ("NeedsAttention", "problems", "1+0"),
    ("DeadRecords", 'problems kind="dead-records"', "1+0"),
    ("TableBehind", 'problems kind="table"', "1+0"),
    ("RecordsLost", "losses", "1+0"),
    ("RestoreUnconfirmed", "retention_paused", "1+0"),
    ("UploadsOverdue", "store_overdue_seconds", "0+60"),
    ("EdgeOffline", "edge_online", "0+0"),
    ("EdgeProblem", "edge_problems", "1+0"),
    ("EdgeLagGrowing", "edge_lag_up_records", "0+100"),
    ("EdgeDiskLow", "edge_disk_usable_bytes", "1000000+0"),
]


def case(alerts, changes):
    def series(text):
        name, _, labels = text.partition(" ")
        return f'{"tidemark_" * (name != "up")}{name}{{job="tidemark",{labels}}}'

    inputs = {name: "0+0" for _, name, _ in FAULTS} | HEALTHY | changes
    expected = [{"labels": f'{{alertname="Tidemark{alert}"}}', "value": 1} for alert in alerts]
    return {
        "interval": "1m",
        "input_series": [{"series": series(name), "values": f"{values}x{MINUTES}"} for name, values in inputs.items()],
        "promql_expr_test": [
            {
                "expr": 'max by (alertname) (ALERTS{alertstate="firing"})',
                "eval_time": f"{MINUTES}m",
                "exp_samples": expected,
            }
        ],
    }


def test_each_alert_fires_for_its_own_fault_only_and_has_a_runbook(tmp_path):
    assert (
        {alert for alert, _, _ in FAULTS}
        == set(RULES)
        == set(re.findall(r"### Tidemark(\w+)", (ROOT / "docs/alerts.md").read_text()))
    )
    tests = [case([], {})] + [case([alert], {name: values}) for alert, name, values in FAULTS]
    (tmp_path / "tests.yaml").write_text(
        json.dumps({"rule_files": [str(FOLDER / "alerts.yaml")], "evaluation_interval": "5m", "tests": tests})
    )
    run("promtool test rules", tmp_path / "tests.yaml")
    run("promtool check config", FOLDER / "prometheus.yaml")


def query(expression):
    expression = expression.replace("$job", "tidemark-core").replace("$edge", ".*").replace("$__rate_interval", "5m")
    answer = attempt("curl -f 127.0.0.1:9090/api/v1/query --data-urlencode", [f"query={expression}"]).stdout
    return [one for one in json.loads(answer)["data"]["result"] if one["value"][1] != "NaN"] if answer else []


def alerts():
    return {one["metric"]["alertname"].removeprefix("Tidemark") for one in query("ALERTS")} - {
        "DiskFilling",
        "SlowSyncs",
    }


def test_prometheus_answers_every_query_and_sees_a_broker_fail(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    nodes = [json.loads(line) for line in run([TIDEMARK], "cluster up --edges 1 --json").splitlines()]
    monkeypatch.setenv("TIDEMARK_BOOTSTRAP", nodes[0]["kafka"])
    run([TIDEMARK], "cert init certs --node localhost")
    targets = {"core": [node["http"] for node in nodes[:3]], "edge": [nodes[3]["http"]], "secure": ["localhost:9096"]}
    jobs = [{"job_name": f"tidemark-{name}", "static_configs": [{"targets": own}]} for name, own in targets.items()]
    jobs[2] |= {"scheme": "https", "tls_config": {"ca_file": "certs/ca.pem"}}
    config = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
        "rule_files": [str(FOLDER / "alerts.yaml")],
        "scrape_configs": jobs,
    }
    (tmp_path / "config.yaml").write_text(json.dumps(config))
    boards = [json.loads(file.read_text()) for file in FOLDER.glob("*.json")]
    expressions = [target["expr"] for board in boards for panel in board["panels"] for target in panel["targets"]]
    expressions += [
        found
        for board in boards
        for one in board["templating"]["list"]
        for found in re.findall(r"label_values\((.*), \w+\)", one["query"])
    ]
    expressions += [found for rule in RULES.values() for found in re.findall(r"tidemark_\w+(?:\{.*?\})?", rule["expr"])]
    prometheus = "prometheus --config.file config.yaml --storage.tsdb.path series --web.listen-address 127.0.0.1:9090"
    try:
        with (
            running([TIDEMARK], f"server --config certs/localhost/server.properties --remote file://{tmp_path}/store"),
            running(prometheus, stderr=DEVNULL),
        ):
            until("all brokers are scraped", lambda: query("sum(up) == 5"))
            run([TIDEMARK], "topic create orders --partitions 3 --replication-factor 3")
            for value in range(5):
                run([TIDEMARK], f"produce orders {value}")
            run([TIDEMARK], "group reset billing --topic orders --to earliest --yes")
            run([TIDEMARK], "produce sensors 1 --bootstrap", nodes[3]["kafka"])
            for expression in [
                *expressions,
                'tidemark_group_lag_records{group="billing"} == 5',
                'sum(tidemark_controller_active{job="$job"}) == 1',
            ]:
                until(expression, lambda own=expression: query(own), 60)
            until("no alert is pending", lambda: not alerts())
            run([TIDEMARK], "cluster kill 3")
            until(
                "the alerts show the broker",
                lambda: alerts() == {"BrokerUnreachable", "BrokerFenced", "UnderReplicated"},
            )
            run([TIDEMARK], "cluster kill 2")
            until("the alerts show the lost majority", lambda: "NoController" in alerts())
    finally:
        run([TIDEMARK], "cluster down")
