"""Writes to the shop through its service, and checks that each acknowledged write was applied exactly once.

Each customer numbers their orders, and the reply to an order has its number. A lost write therefore shows as a
repeated number, and a write that was applied twice as a skipped one.
"""

import json
import ssl
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any

from installation import Installation
from launcher import retry, wait_until

# A group splits only if it has 100 live entities.
CUSTOMERS = [f"c{number}" for number in range(120)]
CALLERS = 4
PAUSE_SECONDS = 0.2
REQUEST_SECONDS = 5
# A write may wait for an election, but not for a node to return.
WRITE_SECONDS = 30


class NoAnswerError(Exception):
    """It is unknown whether the write was applied."""


@dataclass
class Write:
    sent: float
    acknowledged: float


class ServiceConnection(HTTPSConnection):
    """Connects to the address of the service, and expects the certificate to have its name."""

    def __init__(self, address: str, context: ssl.SSLContext) -> None:
        super().__init__(address, 8080, timeout=REQUEST_SECONDS, context=context)
        self._tls = context

    def connect(self) -> None:
        HTTPConnection.connect(self)
        self.sock = self._tls.wrap_socket(self.sock, server_hostname="shop")


class Load:
    def __init__(self, shop: Installation) -> None:
        self._shop = shop
        self._token = (shop.work / "deploy/secrets/api.token").read_text().strip()
        self._writes: dict[str, list[Write]] = {customer: [] for customer in CUSTOMERS}
        self._every_write: list[Write] = []
        self._failed_attempts: list[str] = []
        self._connect()
        for customer in CUSTOMERS:
            self._post(f"/customer/{customer}/register", {"email": f"{customer}@example.org"})
        for customer in CUSTOMERS:
            self._wait_until_active(customer)
        self._failed_attempts.clear()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Keeps writing during the block, and then audits every customer."""
        self._connect()
        stop = threading.Event()

        def call(customers: list[str]) -> None:
            while True:
                for customer in customers:
                    if stop.wait(PAUSE_SECONDS):
                        return
                    self._write(customer)

        with ThreadPoolExecutor(CALLERS) as threads:
            callers = [threads.submit(call, CUSTOMERS[first::CALLERS]) for first in range(CALLERS)]
            try:
                yield
            finally:
                stop.set()
            for caller in callers:
                caller.result()
        self.audit()

    def wait_for_round(self) -> None:
        """Waits until every customer has another write, which a restore of an earlier state must not have."""
        now = time.time()
        wait_until(
            "every customer has a new write",
            lambda: all(writes and writes[-1].sent > now for writes in self._writes.values()),
        )

    def audit(self) -> None:
        """Checks the number of each customer's orders, by placing one more."""
        self._connect()
        for customer in CUSTOMERS:
            self._write(customer)

    def history(self) -> dict[str, list[Write]]:
        return {customer: list(writes) for customer, writes in self._writes.items()}

    def audit_restore(self, earliest: float, latest: float, history: dict[str, list[Write]] | None = None) -> int:
        """Checks that the state is one from between two times. Returns how many writes the restore has undone."""
        self._connect()
        undone = 0
        for customer, writes in (history or self.history()).items():
            number, write = self._order(customer)
            kept = number - 1
            least = sum(earlier.acknowledged < earliest for earlier in writes)
            most = sum(earlier.sent < latest for earlier in writes)
            assert least <= kept <= most, f"{customer} has {kept} orders after the restore, not {least} to {most}"
            undone += len(writes) - kept
            self._writes[customer] = [*writes[:kept], write]
        return undone

    def summary(self) -> str:
        longest = max(write.acknowledged - write.sent for write in self._every_write)
        return f"{len(self._every_write)} writes, {len(self._failed_attempts)} retries, longest {longest:.1f} s"

    def _connect(self) -> None:
        """Looks up the service's address, and whether it uses HTTPS."""
        self._address = self._shop.get("service/shop")["spec"]["clusterIP"]
        annotations = self._shop.get("statefulset/shop")["spec"]["template"]["metadata"]["annotations"]
        self._tls = None
        if annotations.get("prometheus.io/scheme") == "https":
            self._tls = ssl.create_default_context(cafile=self._shop.work / "deploy/secrets/ca.pem")

    def _wait_until_active(self, customer: str) -> None:
        def check() -> None:
            assert self._request("GET", f"/customer/{customer}/profile", None, {})["is_active"]

        retry(check, (AssertionError, NoAnswerError))

    def _write(self, customer: str) -> None:
        number, write = self._order(customer)
        writes = self._writes[customer]
        writes.append(write)
        assert number == len(writes), f"write {len(writes)} of {customer} became order {number}"

    def _order(self, customer: str) -> tuple[int, Write]:
        sent = time.time()
        order = self._post(f"/customer/{customer}/order-seat", {"show": "none", "seat": 1})
        write = Write(sent, time.time())
        self._every_write.append(write)
        return int(order.split("/")[1]), write

    def _post(self, path: str, body: dict[str, Any]) -> Any:
        """Retries a write with one idempotency key until it has a reply."""
        key = {"Idempotency-Key": str(uuid.uuid4())}
        replies = []

        def attempt() -> None:
            try:
                replies.append(self._request("POST", path, json.dumps(body), key))
            except NoAnswerError as error:
                self._failed_attempts.append(str(error))
                raise

        retry(attempt, (NoAnswerError,), WRITE_SECONDS)
        return replies[0]

    def _request(self, method: str, path: str, body: str | None, headers: dict[str, str]) -> Any:
        headers = headers | {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        connection = HTTPConnection(self._address, 8080, timeout=REQUEST_SECONDS)
        if self._tls:
            connection = ServiceConnection(self._address, self._tls)
        try:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            text = response.read().decode()
        except (OSError, HTTPException) as error:
            raise NoAnswerError(f"{path}: {error!r}") from error
        finally:
            connection.close()

        if response.status in (503, 504):
            raise NoAnswerError(f"{path}: {text}")
        assert response.status in (200, 204), f"{path}: {response.status} {text}"
        return json.loads(text or "null")
