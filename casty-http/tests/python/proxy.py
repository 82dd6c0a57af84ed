"""Runs the recipe for nginx of the manual with a real nginx, in front of the example `shapes`."""

import argparse
import json
import signal
import socket
import tempfile
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import quote

from launcher import Process, free_address, wait_until

from cluster import Node, cluster, healthy_report

MANUAL = Path(__file__).resolve().parents[3] / "docs" / "http.md"


def settings(listen: str, nodes: list[str]) -> str:
    """Returns the recipe with these addresses, in a file that keeps nginx inside its folder."""
    recipe = MANUAL.read_text().split("```nginx\n")[1].split("```")[0]
    recipe = recipe.replace("listen 80;", f"listen {listen};")
    for number, address in enumerate(nodes, start=1):
        recipe = recipe.replace(f"10.0.0.{number}:8080", address)
    assert "10.0.0." not in recipe
    folders = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    return f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {folders} {recipe} }}"


def label(address: str, entity: str) -> object:
    """Returns the id that the entity sees, or `None` without an answer."""
    try:
        with closing(HTTPConnection(address, timeout=20)) as connection:
            connection.request("GET", f"/parcel/{quote(entity, safe='')}/label")
            response = connection.getresponse()
            return json.loads(response.read()) if response.status == 200 else None
    except OSError:
        return None


def weigh(address: str, seconds: float = 20) -> int | None:
    """Returns the status of a write, or `None` without an answer in time. nginx never sends a POST twice."""
    try:
        with closing(HTTPConnection(address, timeout=seconds)) as connection:
            connection.request("POST", "/parcel/a/weigh", '{"grams": 5}', {"Content-Type": "application/json"})
            response = connection.getresponse()
            response.read()
            return response.status
    except OSError:
        return None


@contextmanager
def nginx(program: Path, nodes: list[Node]) -> Iterator[str]:
    """Starts an nginx that knows of no failure yet, and returns its address."""
    with tempfile.TemporaryDirectory() as folder:
        address = free_address()
        Path(folder, "nginx.conf").write_text(settings(address, [node.address for node in nodes]))
        with Process([program, "-p", folder, "-c", "nginx.conf", "-e", "errors.log"], Path(folder, "errors.log")):
            wait_until("nginx answers", lambda: label(address, "a") == "a")
            yield address


def freeze(node: Node) -> None:
    """Makes a node as silent as a dead machine: its connections stay open, and new ones are not even refused."""
    assert node.process is not None
    node.process.send_signal(signal.SIGSTOP)

    # The kernel completes connections for the stopped process until the port's queue is full.
    host, port = node.address.split(":")
    with suppress(TimeoutError):
        while True:
            socket.create_connection((host, int(port)), timeout=1).close()


def check_ids_and_events(address: str, _: list[Node]) -> None:
    for entity in ("x/../bob", "a/b", "a//b", "a%2Fb", "ä ?#"):
        assert label(address, entity) == entity, entity

    with closing(HTTPConnection(address, timeout=10)) as connection:
        connection.request("GET", "/parcel/a%2Fb/labels")
        assert connection.getresponse().readline() == b'data: "a/b"\n', "events are not buffered"


def check_rolling_restart(address: str, nodes: list[Node]) -> None:
    statuses: list[int | None] = []
    is_done = threading.Event()

    def keep_writing() -> None:
        while not is_done.is_set():
            statuses.append(weigh(address))

    def wait_for_a_turn_of_each_node() -> None:
        goal = len(statuses) + 2 * len(nodes)
        wait_until("nginx has tried each node", lambda: len(statuses) >= goal)

    writer = threading.Thread(target=keep_writing)
    writer.start()
    try:
        for node in nodes:
            node.stop()
            wait_for_a_turn_of_each_node()
            node.start()
            healthy_report(nodes)
        wait_for_a_turn_of_each_node()
    finally:
        is_done.set()
        writer.join()

    assert set(statuses) == {200}, f"writes fail during a rolling restart: {Counter(statuses)}"


def check_dead_machine(address: str, nodes: list[Node]) -> None:
    # If the recipe lets nginx keep idle connections, it now has one to each node.
    turns = 2 * len(nodes)
    assert [weigh(address) for _ in range(turns)] == [200] * turns

    freeze(nodes[0])
    wait_until("the cluster answers again", lambda: all(weigh(node.address) == 200 for node in nodes[1:]))
    statuses = [weigh(address, seconds=2) for _ in range(turns)]
    assert statuses == [200] * turns, f"writes fail or wait for a dead machine: {statuses}"


def check_killed_node(address: str, nodes: list[Node]) -> None:
    nodes[0].kill()
    wait_until("the cluster answers again", lambda: label(nodes[1].address, "a") == "a")
    assert [label(address, "a") for _ in range(6)] == ["a"] * 6, "nginx skips a stopped node"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nginx", type=Path)
    parser.add_argument("shapes", type=Path, help="the built example `shapes`")
    options = parser.parse_args()

    for check in (check_ids_and_events, check_rolling_restart, check_dead_machine, check_killed_node):
        with cluster(options.shapes, 3) as nodes, nginx(options.nginx, nodes) as address:
            check(address, nodes)
    print("the recipe for nginx works")


if __name__ == "__main__":
    main()
