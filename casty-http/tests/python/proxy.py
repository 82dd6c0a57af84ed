"""Runs the recipe for nginx of the manual with a real nginx, in front of the example `shapes`."""

import argparse
import json
import tempfile
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import quote

from launcher import Process, free_address, wait_until

from cluster import cluster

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


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nginx", type=Path)
    parser.add_argument("shapes", type=Path, help="the built example `shapes`")
    options = parser.parse_args()
    with cluster(options.shapes, 3) as nodes, tempfile.TemporaryDirectory() as folder:
        address = free_address()
        Path(folder, "nginx.conf").write_text(settings(address, [node.address for node in nodes]))
        with Process([options.nginx, "-p", folder, "-c", "nginx.conf", "-e", "errors.log"], Path(folder, "errors.log")):
            wait_until("nginx answers", lambda: label(address, "a") == "a")
            for entity in ("x/../bob", "a/b", "a//b", "a%2Fb", "ä ?#"):
                assert label(address, entity) == entity, entity
            with closing(HTTPConnection(address, timeout=10)) as connection:
                connection.request("GET", "/parcel/a%2Fb/labels")
                assert connection.getresponse().readline() == b'data: "a/b"\n', "events are not buffered"
            nodes[0].kill()
            wait_until("the cluster answers again", lambda: label(nodes[1].address, "a") == "a")
            assert [label(address, "a") for _ in range(6)] == ["a"] * 6, "nginx skips a stopped node"
    print("the recipe for nginx works")


if __name__ == "__main__":
    main()
