"""Measures independent arrivals on servers that are as far apart as zones, with TLS and the syncs of a cloud disk."""

import shutil
import socket
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from launcher import wait_until

import link
import network
import rounds
import tables
from casty import Casty
from etcd import Etcd
from options import Options
from postgres import Database
from sites import Site
from system import CONDA, START_SECONDS, Load, System, ask, receive

ROUND_TRIP_MS = 2
SYNC_MS = 3
# With syncs this slow, nothing else matters, and a time can be read as a number of syncs.
SLOW_SYNC_MS = 100
# More calls would queue for the window of the client after each pause, and hide its length.
SLOW_RATE = 100

# The most calls under way. PostgreSQL has a connection for each.
CALLERS = 64
WRITES = Load("write", CALLERS, rate=1000)
READS = replace(WRITES, work="read")
# Each load, and the length of its rounds as a multiple of `--seconds`.
LOADS = {
    "writes, 1,000/s": (WRITES, 4),
    "reads, 1,000/s": (READS, 2),
    "one key, 100/s": (replace(WRITES, targets=1, rate=100), 4),
    # PostgreSQL needs about ten times as long to answer these.
    "one key, 1,000/s": (replace(WRITES, targets=1), 1),
}


def report_calls(options: Options) -> None:
    if not _can_run():
        return

    with _zones() as site, ExitStack() as stack:
        casty = stack.enter_context(Casty("casty", site))
        casty.start(options.program, nodes=3)
        postgres = stack.enter_context(System("PostgreSQL", site))
        postgres.start_callers([options.program, "postgres", Database(postgres, standbys=2).address])
        systems: list[System] = [casty, postgres]
        if server := shutil.which("etcd"):
            etcd = stack.enter_context(Etcd("etcd", site))
            etcd.start(server, options.program)
            systems.append(etcd)
        else:
            print("etcd is left out, because it is not on the PATH.\n")

        for system in systems:
            ask(system.callers, Load("write", CALLERS).line("each"))
            rounds.run_and_settle(system, WRITES, options.seconds)
        columns = {
            heading: rounds.measure(systems, load, options.rounds, length * options.seconds)
            for heading, (load, length) in LOADS.items()
        }
        tables.show_times("Median milliseconds", columns, casty)
        costs = tables.rows_of(columns, lambda figures: tables.number(figures.processor_ms))
        tables.show("Processor milliseconds of a call", list(columns), costs)
        _report_reads_of_nodes(options, casty, systems[-1])
        print(f"Groups of casty at the end: {casty.groups()}.\n")


def _report_reads_of_nodes(options: Options, casty: Casty, peer: System) -> None:
    """Lets the program of each node read, instead of the client."""
    client = casty.callers
    columns = {}
    for number, node in enumerate(casty.nodes):
        casty.callers = node
        role = "leads" if ask(node, "groups")["led"] else "follows"
        columns[f"node {number}, which {role}"] = rounds.measure(
            [casty, peer], READS, options.rounds, 2 * options.seconds
        )
    casty.callers = client
    tables.show_times("Median milliseconds of 1,000 reads/s by a node's own program", columns, casty)


def report_slowest(options: Options) -> None:
    if not _can_run():
        return

    rows: tables.Rows = {}
    with _zones() as site:
        slow_site = replace(site, sync_ms=SLOW_SYNC_MS)
        for name, (targets, event) in EVENTS.items():
            print(f"measuring {name}", file=sys.stderr)
            # No write waits for a free caller.
            load = replace(WRITES, callers=4096, targets=targets)
            usual = _slowest_write(options, site, load, event)
            slow = _slowest_write(options, slow_site, replace(load, rate=SLOW_RATE), event)
            rows[name] = [tables.number(usual), tables.number(slow / SLOW_SYNC_MS)]
    headings = [f"ms, with syncs of {SYNC_MS} ms", f"syncs, with syncs of {SLOW_SYNC_MS} ms"]
    tables.show("The slowest write", headings, rows)


def _slowest_write(options: Options, site: Site, load: Load, event: Callable[[Casty], None]) -> float:
    """Returns the median over the rounds, each of which has a new cluster."""
    slowest = []
    for _ in range(options.rounds):
        with Casty("casty", site) as casty:
            casty.start(options.program, nodes=3)
            every_entity = Load("write", load.targets, load.targets)
            casty.fill(every_entity)
            # The first checkpoint doubles the new file several times, with a sync each.
            casty.compact_logs()
            casty.fill(every_entity)

            print(load.line("open"), file=casty.callers.stdin, flush=True)
            time.sleep(options.seconds)
            event(casty)
            # Some work follows an event, such as the return of a leadership.
            time.sleep(2 * options.seconds)
            slowest.append(ask(casty.callers, "end")["slowest_ms"])
    return statistics.median(slowest)


def _split(casty: Casty) -> None:
    casty.add_node()
    wait_until("the group has split", lambda: casty.groups() >= len(casty.nodes))


def _restart_all(casty: Casty) -> None:
    for number in range(len(casty.nodes)):
        casty.restart_node(number)


# The number of entities that are written, and what happens meanwhile.
EVENTS: dict[str, tuple[int, Callable[[Casty], None]]] = {
    "nothing else": (WRITES.targets, lambda _: None),
    "a checkpoint of 100 entities": (100, Casty.compact_logs),
    "a checkpoint of 4,096 entities": (WRITES.targets, Casty.compact_logs),
    "a fourth node and the splits for it": (WRITES.targets, _split),
    "a rolling restart": (WRITES.targets, _restart_all),
}


def _can_run() -> bool:
    if not network.is_isolated() or shutil.which("strace") is None:
        print("The zones are left out, because they need a network namespace and strace.\n")
        return False
    return True


@contextmanager
def _zones() -> Iterator[Site]:
    with System("the link") as system:
        receive(system.spawn([sys.executable, "-B", link.__file__, ROUND_TRIP_MS], talks=True), START_SECONDS)
        print(f"A round trip takes {_round_trip_ms():.2f} ms.\n")
        _create_certificates(system)
        yield Site(listen_host=link.NEAR, host=link.FAR, certificates=system.folder, sync_ms=SYNC_MS)


def _round_trip_ms() -> float:
    """Returns the median of a hundred round trips. A datagram to this socket itself makes half of one."""
    times = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind((link.NEAR, 0))
        probe.settimeout(START_SECONDS)
        for _ in range(100):
            sent = time.monotonic()
            probe.sendto(b"ping", (link.FAR, probe.getsockname()[1]))
            probe.recv(16)
            times.append(2e3 * (time.monotonic() - sent))
    return statistics.median(times)


def _create_certificates(system: System) -> None:
    """Creates a CA, and one certificate for all servers."""
    request = [CONDA / "openssl", "req", "-x509", "-noenc", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    system.execute([*request, "-subj", "/CN=bench CA", "-keyout", "ca.key", "-out", "ca.pem"])
    signer = ["-CA", "ca.pem", "-CAkey", "ca.key"]
    extensions = ["-addext", f"subjectAltName=IP:{link.FAR}", "-addext", "basicConstraints=CA:FALSE"]
    system.execute(
        [*request, *signer, *extensions, "-subj", "/CN=bench", "-keyout", "server.key", "-out", "server.pem"]
    )
