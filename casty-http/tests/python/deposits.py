"""Repeats deposits while the leaders of a bank are killed, and checks that each deposit counts once."""

import argparse
import json
import random
import sys
import threading
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from launcher import TIMEOUT_SECONDS, wait_until

from cluster import Node, cluster, healthy_report

TELLERS = 16
ACCOUNTS = 48
KILLS = 6
DEPOSITS_BETWEEN_KILLS = 100


@dataclass
class Teller:
    """A client that makes one call at a time."""

    addresses: list[str]
    uses_keys: bool
    rng: random.Random
    paid: Counter[str] = field(default_factory=Counter)
    deposits: int = 0
    failures: Counter[str] = field(default_factory=Counter)

    def call(self, method: str, path: str, body: str | None, headers: dict[str, str]) -> int:
        """Repeats a request at any node until it has a reply."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            try:
                with closing(HTTPConnection(self.rng.choice(self.addresses), timeout=10)) as connection:
                    connection.request(method, path, body, headers)
                    response = connection.getresponse()
                    text = response.read()
            except ConnectionRefusedError:
                self.failures["refused"] += 1
            except (OSError, HTTPException):
                self.failures["lost"] += 1
            else:
                if response.status == 200:
                    return int(text)
                if response.status not in (503, 504):
                    raise RuntimeError(f"{method} {path}: {text!r}")
                self.failures[str(response.status)] += 1
            time.sleep(0.02)
        raise TimeoutError(f"{method} {path} has no reply: {self.failures}")

    def work(self, stop: threading.Event) -> None:
        while not stop.is_set():
            account, cents = f"account-{self.rng.randrange(ACCOUNTS)}", self.rng.randrange(1, 1000)
            headers = {"Content-Type": "application/json"}
            if self.uses_keys:
                headers["Idempotency-Key"] = str(uuid.uuid4())
            self.call("POST", f"/account/{account}/deposit", json.dumps({"cents": cents}), headers)
            self.paid[account] += cents
            self.deposits += 1


def kill_leaders(nodes: list[Node], tellers: list[Teller]) -> None:
    def wait_for_deposits() -> None:
        goal = sum(teller.deposits for teller in tellers) + DEPOSITS_BETWEEN_KILLS
        wait_until("deposits succeed", lambda: sum(teller.deposits for teller in tellers) >= goal)

    for turn in range(KILLS):
        wait_for_deposits()
        groups = healthy_report(nodes)["groups"]
        [(leader, led)] = Counter(group["leader"] for group in groups).most_common(1)
        [node] = (node for node in nodes if node.name == leader)
        print(f"kill {turn + 1} of {KILLS}: {leader}, which leads {led} of {len(groups)} groups", flush=True)
        node.kill()
        wait_for_deposits()
        node.start()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bank", type=Path, help="the built example")
    parser.add_argument("--without-keys", action="store_true", help="shows that the check can fail")
    arguments = parser.parse_args()
    with cluster(arguments.bank, 3) as nodes, ThreadPoolExecutor(TELLERS) as threads:
        addresses, stop = [node.address for node in nodes], threading.Event()
        tellers = [Teller(addresses, not arguments.without_keys, random.Random(seed)) for seed in range(TELLERS)]
        working = [threads.submit(teller.work, stop) for teller in tellers]
        try:
            kill_leaders(nodes, tellers)
        finally:
            stop.set()
            for future in working:
                future.result()
        paid = sum((teller.paid for teller in tellers), Counter[str]())
        found = Counter({name: tellers[0].call("GET", f"/account/{name}/balance", None, {}) for name in paid})
    failures = sum((teller.failures for teller in tellers), Counter[str]())
    print(f"{sum(teller.deposits for teller in tellers)} deposits, {KILLS} kills, repetitions: {dict(failures)}")
    print(f"{paid.total()} cents were paid, and the accounts have {found.total()}")
    if found != paid:
        print(f"too much: {dict(found - paid)}; too little: {dict(paid - found)}")
        return 1
    if failures["lost"] == 0:
        print("no kill has interrupted a request, so the run shows nothing")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
