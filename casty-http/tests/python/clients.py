"""Generates clients for the shop and for `shapes.rs` with openapi-python-client and openapi-typescript, and uses them."""

import argparse
import importlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from launcher import wait_until

from cluster import cluster

TYPESCRIPT = Path(__file__).resolve().parent.parent / "typescript"


class Generated:
    """The generated Python client of a service."""

    def __init__(self, package: str, url: str, document: dict[str, Any]) -> None:
        self.package = package
        self.url = url
        self.client = importlib.import_module(package).Client(url)
        self.models: Any = importlib.import_module(f"{package}.models")
        operations = [operation for path in document["paths"].values() for operation in path.values()]
        # A generated client reads a response to its end, which a stream does not have.
        self.uncalled = {
            operation["operationId"].replace("-", "_")
            for operation in operations
            if "text/event-stream" not in operation["responses"]["200"]["content"]
        }

    def call(self, operation: str, entity: str, **arguments: object) -> Any:  # noqa: ANN401
        """Returns the parsed reply or problem."""
        self.uncalled.discard(operation)
        module = importlib.import_module(f"{self.package}.api.{operation.split('_')[0]}.{operation}")
        return module.sync_detailed(entity, client=self.client, **arguments).parsed


@contextmanager
def generated(name: str, program: Path, *arguments: str) -> Iterator[Generated]:
    """Starts a service, and generates both clients. A warning of a generator is a failure, because it leaves something out."""
    with cluster(program, 1, *arguments) as [node], tempfile.TemporaryDirectory() as folder:
        url = f"http://{node.address}"
        document = Path(folder, "openapi.json")
        with urlopen(f"{url}/openapi.json") as response:
            document.write_bytes(response.read())
        tools = Path(sys.executable).parent
        options = ["--path", document, "--output-path", Path(folder, name), "--meta", "none", "--fail-on-warning"]
        path = f"{tools}{os.pathsep}{os.environ['PATH']}"
        subprocess.run(["openapi-python-client", "generate", *map(str, options)], env={"PATH": path}, check=True)
        typescript("openapi-typescript", str(document), "--output", f"generated/{name}.d.ts")
        sys.path.append(folder)
        service = Generated(name, url, json.loads(document.read_bytes()))
        yield service
        assert not service.uncalled, f"call {service.uncalled} too"


def typescript(tool: str, *arguments: str) -> None:
    subprocess.run([TYPESCRIPT / "node_modules" / ".bin" / tool, *arguments], cwd=TYPESCRIPT, check=True)


def use_shapes(service: Generated) -> None:
    call, models = service.call, service.models

    def weigh(grams: int) -> Any:  # noqa: ANN401
        return call("parcel_weigh", "a", body=models.ParcelWeighBody(grams=grams))

    assert weigh(500) == 500
    assert weigh(0).error == "Weightless"
    assert weigh(13).error.unlucky == 13
    assert weigh(2**64 - 1).error.too_heavy.excess == 2**64 - 1_001
    assert call("parcel_open", "a", body=None) is None
    problem = call("parcel_open", "a", body=None)
    assert (problem.status, problem.error) == (409, "it is empty")
    book = models.ContentBook(book=models.ContentBookBook(title="Emma"))
    bundle = models.ContentBundle(bundle=[book, models.ContentBundle(bundle=[models.ContentType0.EMPTY])])
    assert call("parcel_pack", "a", body=models.ParcelPackBody(content=bundle, note="")) == bundle
    assert call("parcel_pack", "a", body=models.ParcelPackBody(content=book)) is None
    assert call("parcel_echo", "a", body={"any": [0.1, None]}) == {"any": [0.1, None]}
    assert call("parcel_quote", "a", rate=0.1 + 0.2) == "None None 0.30000000000000004"
    assert call("parcel_quote", "a", rate=1, speed=models.Speed.EXPRESS, insured=True) == "Some(Express) Some(true) 1"
    assert call("parcel_prices", "a").to_dict() == {"1": [-5, "express"]}
    assert call("parcel_label", "x/../y z") == "x/../y z"
    assert call("parcel_label", "x" * 10_000).status == 400


def use_shop(service: Generated) -> None:
    call, models = service.call, service.models
    assert call("customer_profile", "ann").error == models.Refused.NOTFOUND
    assert call("customer_register", "ann", body=models.CustomerRegisterBody(email="ann@example.org")) is None
    wait_until("the customer is active", lambda: getattr(call("customer_profile", "ann"), "is_active", False))
    assert call("customer_top_up", "ann", body=models.CustomerTopUpBody(cents=500), idempotency_key="1") is None
    wait_until("the money has arrived", lambda: call("customer_profile", "ann").cents == 500)
    offer = models.Offer(cents=300, lasts=models.Duration(secs=600, nanos=0))
    assert call("show_create", "emma", body=models.ShowCreateBody(seats=2, offer=offer)) is None
    orders = []
    for expected in ("Held", {"Refused": "SeatTaken"}):
        orders.append(call("customer_order_seat", "ann", body=models.CustomerOrderSeatBody(show="emma", seat=1)))
        wait_until("the show has answered", lambda: call("order_status", orders[-1]) != "Placing")
        status = call("order_status", orders[-1])
        assert (status if isinstance(status, str) else status.to_dict()) == expected, status
    assert call("order_pay", orders[0], body=None) is None
    wait_until("the seat is sold", lambda: call("show_seats", "emma").sold == 1)
    assert [line.cents for _, line in call("customer_statement", "ann")] == [-300, 500]
    page = call("order_of_customer", "ann", limit=1)
    rest = call("order_of_customer", "ann", after=page.next_)
    assert [item.id for item in page.items + rest.items] == orders
    wait_until("the order is paid", lambda: call("order_status", orders[0]) == "Paid")
    assert [item.id for item in call("order_with_status", models.StatusType0.PAID).items] == orders[:1]
    assert call("customer_erase", "bob", body=None).error == models.Refused.NOTFOUND
    run = call("order_cancel", orders[1], body=None).run
    assert call("order_cancel_read", orders[1], run=run, prefer="wait=20").value == 0
    assert call("order_cancel_cancel", orders[1], run=run).to_dict() == {"run": run, "state": "succeeded", "value": 0}
    run = call("show_call_off", "unknown", body=None, prefer="wait=20").run
    assert call("show_call_off_read", "unknown", run=run, prefer="wait=20").error == models.Refused.NOTFOUND
    assert call("show_call_off_cancel", "unknown", run=run).to_dict()["state"] == "failed"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shop", type=Path, help="the built shop")
    parser.add_argument("shapes", type=Path, help="the built example `shapes`")
    options = parser.parse_args()
    with generated("shop", options.shop, "node") as shop, generated("shapes", options.shapes) as shapes:
        use_shop(shop)
        use_shapes(shapes)
        typescript("tsc")
        subprocess.run(["node", "calls.js", shop.url, shapes.url], cwd=TYPESCRIPT, check=True)
    print("the generated clients work")


if __name__ == "__main__":
    main()
