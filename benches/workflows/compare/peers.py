"""Starts Restate, DBOS and Temporal. README.md has the reasons for the settings."""

import json
import urllib.request

from launcher import free_address, free_port

from postgres import Database
from system import CONDA, PEERS, System, once_started

NODE = CONDA / "node"
NODE_SETTINGS = {"NODE_ENV": "production", "RESTATE_LOGGING": "ERROR"}

RESTATE = PEERS / "node_modules/@restatedev/restate-server-linux-x64/bin/restate-server"
RESTATE_SETTINGS = {
    "RESTATE_DEFAULT_NUM_PARTITIONS": "1",
    "RESTATE_DEFAULT_JOURNAL_RETENTION": "0s",
    "RESTATE_WORKER__MAX_COMMAND_BATCH_SIZE": "256",
    "RESTATE_DISABLE_PROMETHEUS": "true",
    "RESTATE_DISABLE_TELEMETRY": "true",
    "RESTATE_ROCKSDB_DISABLE_STATISTICS": "true",
    "RESTATE_ROCKSDB_PERF_LEVEL": "disable",
    "RESTATE_LOG_FILTER": "warn",
    "RESTATE_GOSSIP_FAILURE_THRESHOLD": "100",
    "RESTATE_GOSSIP_LONELINESS_THRESHOLD": "300",
}

DBOS_CONNECTIONS = 10

TEMPORAL_SETTINGS = [
    "--headless",
    "--log-level=error",
    "--sqlite-pragma=journal_mode=wal",
    "--sqlite-pragma=synchronous=full",
    "--dynamic-config-value=system.enableEagerWorkflowStart=true",
    "--dynamic-config-value=system.enableActivityEagerExecution=true",
    "--dynamic-config-value=matching.numTaskqueueReadPartitions=1",
    "--dynamic-config-value=matching.numTaskqueueWritePartitions=1",
]


def start_restate(system: System) -> None:
    admin = free_address()
    ingress_port = free_port()
    service_port = free_port()
    places = {
        "RESTATE_BASE_DIR": str(system.folder / "restate"),
        "RESTATE_NODE_NAME": "bench",
        "RESTATE_LISTEN_MODE": "tcp",
        "RESTATE_BIND_IP": "127.0.0.1",
        "RESTATE_BIND_PORT": str(free_port()),
        "RESTATE_ADVERTISED_HOST": "127.0.0.1",
        "RESTATE_ADMIN__BIND_ADDRESS": admin,
        "RESTATE_INGRESS__BIND_ADDRESS": f"127.0.0.1:{ingress_port}",
    }
    system.spawn([RESTATE, "--no-logo"], env=RESTATE_SETTINGS | places)
    system.spawn([NODE, PEERS / "restate-service.js", service_port], env=NODE_SETTINGS)
    once_started(lambda: _post(f"http://{admin}/deployments", {"uri": f"http://127.0.0.1:{service_port}"}))
    once_started(lambda: _post(f"http://127.0.0.1:{ingress_port}/account/0/add", 0))
    system.start_callers([NODE, PEERS / "restate-callers.js", ingress_port], NODE_SETTINGS)


def start_dbos(system: System) -> None:
    database = Database(system)
    system.start_callers([NODE, PEERS / "dbos.js", database.socket_url, DBOS_CONNECTIONS], NODE_SETTINGS)


def start_temporal(system: System) -> None:
    port = free_port()
    temporal = CONDA / "temporal"
    places = ["--ip=127.0.0.1", f"--port={port}", f"--db-filename={system.folder / 'temporal.db'}"]
    system.spawn([temporal, "server", "start-dev", *places, *TEMPORAL_SETTINGS])
    accounts = Database(system)
    once_started(lambda: system.execute([temporal, "workflow", "count", f"--address=127.0.0.1:{port}"]))
    system.start_callers([NODE, PEERS / "temporal.js", port, accounts.socket_url], NODE_SETTINGS)


def _post(url: str, body: object) -> None:
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    request = urllib.request.Request(url, json.dumps(body).encode(), {"content-type": "application/json"})
    without_proxy.open(request, timeout=30).close()
