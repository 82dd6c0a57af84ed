"""Checks the files in `deploy/` against the real programs. `.ci/deploy` runs it with the folder of the programs."""

import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import tomllib
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path
from typing import Any

import yaml
from launcher import Process, free_address, retry, wait_until

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
PROGRAMS = Path(sys.argv[1])
TIMEOUT = 120
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

# The settings that the shop and the command line read themselves.
OF_OTHERS = {"shop.tokens_file", "CASTY_SHOP_TOKENS_FILE", "CASTY_TOKEN_FILE", "CASTY_URL", "CASTY_CA_FILE"}

Variables = dict[str, str]


def run(*command: str | Path, variables: Variables | None = None, stdin: str | None = None) -> str:
    """Runs a command that must succeed, and returns all its output."""
    done = subprocess.run(
        command, env=variables, input=stdin, capture_output=True, text=True, timeout=TIMEOUT, check=False
    )
    assert done.returncode == 0, f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


@cache
def render(kustomization: Path) -> list[Any]:
    """Returns the objects of a kustomization, which must be valid unless they belong to an operator."""
    objects = list(yaml.safe_load_all(run("kubectl", "kustomize", kustomization)))
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        yaml.safe_dump_all([item for item in objects if item["kind"] != "PodMonitor"], file)
        file.flush()
        run("kubernetes-validate", "--strict", file.name)
    return objects


def manifest(kind: str, name: str, deploy: Path = DEPLOY) -> Any:
    """Returns an object of the main kustomization."""
    objects = render(deploy / "kubernetes")
    return next(item for item in objects if (item["kind"], item["metadata"]["name"]) == (kind, name))


def node_container(deploy: Path = DEPLOY) -> Any:
    return manifest("StatefulSet", "shop", deploy)["spec"]["template"]["spec"]["containers"][0]


def pod_of_cron_job(name: str, deploy: Path = DEPLOY) -> Any:
    return manifest("CronJob", name, deploy)["spec"]["jobTemplate"]["spec"]["template"]["spec"]


def variables_of(container: Any) -> Variables:
    """Returns the variables that a container sets itself or takes from a ConfigMap, as they are in the first pod."""
    variables: Variables = {}
    for source in container.get("envFrom", []):
        if "configMapRef" in source and not source["configMapRef"].get("optional"):
            variables |= manifest("ConfigMap", source["configMapRef"]["name"])["data"]
    for item in container["env"]:
        if "value" in item:
            variables[item["name"]] = item["value"].replace("$(POD)", "shop-0").replace("$(POD_IP)", "192.0.2.1")
    return variables


def of_kubernetes(deploy: Path = DEPLOY) -> Variables:
    """Returns the variables of the first node."""
    return variables_of(node_container(deploy)) | {"AWS_ACCESS_KEY_ID": "unused", "AWS_SECRET_ACCESS_KEY": "unused"}


def with_defaults(variables: Variables) -> Variables:
    """Replaces each `${NAME:-default}` of Compose with its default."""
    return {name: re.sub(r"\$\{\w+:-(.*)\}", r"\1", value) for name, value in variables.items()}


def check_settings(work: Path) -> None:
    """Each deployment has complete settings with an archive, and a node reads all of them."""
    services = yaml.safe_load((DEPLOY / "docker/compose.yaml").read_text())["services"]
    del services["backup"]
    deployments = [with_defaults(service["environment"]) for service in services.values()]
    deployments += [of_kubernetes(), {"CASTY_CONFIG": str(DEPLOY / "systemd/shop.toml")}]
    for variables in deployments:
        files = {"CASTY_SECRET_FILE": work / "secrets/secret", "CASTY_HTTP_TOKENS_FILE": work / "secrets/tokens"}
        files["CASTY_ARCHIVE_KEYS_FILE"] = work / "secrets/archive.keys"
        variables = variables | {name: str(file) for name, file in files.items()}
        report = json.loads(run(PROGRAMS / "casty", "config", "--json", variables=variables))
        unread = {setting["key"] for setting in report["values"] if setting["value"] is None}
        assert unread <= OF_OTHERS and not report["warnings"], report
        assert any(setting["key"] == "archive" for setting in report["values"]), report
    for service in services.values():
        assert f"archive:{service['environment']['CASTY_ARCHIVE']}" in service["volumes"], service


def copy_and_edit(copy: Path, file: str, old: str, new: str) -> Path:
    """Copies `deploy/` into a directory, and edits a file of `kubernetes/`. Returns the new `deploy/`."""
    deploy = copy / "deploy"
    shutil.copytree(DEPLOY, deploy, ignore=shutil.ignore_patterns("secrets", "certs"))
    edited = deploy / "kubernetes" / file
    edited.write_text(edited.read_text().replace(old, new))
    return deploy


def check_kustomizations(work: Path) -> None:
    """One line sets every image. No kustomization has a claim to delete, and the main one has no Job to run."""
    deploy = copy_and_edit(work / "image", "image/kustomization.yaml", 'newTag: "1"', 'newTag: "2"')
    for directory in ["kubernetes", "kubernetes/restore", "kubernetes/copies"]:
        objects = render(deploy / directory)
        assert set(re.findall(r"image: (.*)", yaml.safe_dump_all(objects))) == {"registry.example.org/shop:2"}
        assert "PersistentVolumeClaim" not in {item["kind"] for item in objects}, directory
    assert "Job" not in {item["kind"] for item in render(deploy / "kubernetes")}
    assert "replicas" not in manifest("StatefulSet", "shop")["spec"]

    text = (DEPLOY / "kubernetes/kustomization.yaml").read_text()
    example = text[text.index("# patches:") :]
    patched = copy_and_edit(work / "patch", "kustomization.yaml", example, example.replace("# ", ""))
    assert of_kubernetes(patched) == of_kubernetes() | {"CASTY_MEMORY_BUDGET": "256MiB"}

    for file in ["backup-copies.claim", "scale-down.policy"]:
        run("kubernetes-validate", "--strict", shutil.copy(DEPLOY / "kubernetes" / file, work / f"{file}.yaml"))
    rules = yaml.safe_load(run(DEPLOY / "kubernetes/prometheus/print-rules"))
    assert rules["spec"] == yaml.safe_load((DEPLOY / "prometheus/alerts.yml").read_text())


def check_https_in_kubernetes(work: Path) -> None:
    """With all components and the README's certificate, each caller of a node uses HTTPS and its CA."""
    deploy = copy_and_edit(work / "https", "kustomization.yaml", "  # - ", "  - ")
    run(deploy / "create-secrets", deploy / "secrets")
    commands = re.findall(r"### HTTPS in Kubernetes.*?```sh(.*?)```", (DEPLOY / "README.md").read_text(), re.DOTALL)[0]
    run("env", "--chdir", deploy.parent, f"PATH={PROGRAMS}:{os.environ['PATH']}", "bash", "-e", "-c", commands)
    assert "http://" not in yaml.safe_dump_all(render(deploy / "kubernetes"))

    variables = {name: value.replace("/etc/shop", f"{deploy}/secrets") for name, value in of_kubernetes(deploy).items()}
    report = json.loads(run(PROGRAMS / "casty", "config", "--json", variables=variables))
    keys = {setting["key"] for setting in report["values"]}
    assert {"tls.cert_file", "tls.server_name", "http.cert_file"} <= keys and not report["warnings"], report
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"]:
        assert node_container(deploy)[probe]["httpGet"]["scheme"] == "HTTPS", probe
    for name in ["shop-backup", "shop-verify"]:
        pod = pod_of_cron_job(name, deploy)
        assert variables_of(pod["containers"][0])["CASTY_CA_FILE"] == "/etc/shop/ca.pem", name
        items = next(volume["secret"]["items"] for volume in pod["volumes"] if "secret" in volume)
        assert {"key": "ca.pem", "path": "ca.pem"} in items, name
    [endpoint] = manifest("PodMonitor", "shop", deploy)["spec"]["podMetricsEndpoints"]
    assert (endpoint["scheme"], endpoint["tlsConfig"]["serverName"]) == ("https", variables["CASTY_TLS_SERVER_NAME"])


def check_switch(work: Path) -> None:
    """The init container switches to restored data once, wherever an earlier start was interrupted."""
    [container] = manifest("StatefulSet", "shop")["spec"]["template"]["spec"]["initContainers"]

    def switch(
        pod: str, restore: str, directories: dict[str, str], undo: str = "", last: str = ""
    ) -> tuple[int, dict[str, str]]:
        """Starts the container twice. Each directory has one file, whose name says which data it is."""
        volume = Path(tempfile.mkdtemp(dir=work))
        for directory, data in directories.items():
            (volume / directory).mkdir()
            (volume / directory / data).touch()
        if last:
            (volume / "last-restore").write_text(f"{last}\n")
        variables = {"PATH": os.defpath, "POD": pod, "RESTORE": restore, "UNDO": undo}
        for _ in range(2):
            done = subprocess.run(container["command"], cwd=volume, env=variables, capture_output=True, check=False)
            if not (volume / "data").exists():
                (volume / "data").mkdir()
                (volume / "data/joined").touch()
        return done.returncode, {file.parent.name: file.name for file in volume.glob("*/*")}

    prepared = {"data": "old", "restored": "new"}
    switched = {"before-1": "old", "data": "new"}
    assert switch("shop-0", "", prepared) == (0, prepared)
    for state in [prepared, {"before-1": "old", "restored": "new"}, switched]:
        assert switch("shop-0", "1", state) == (0, switched), state
    assert switch("shop-0", "1", {"restored": "new"}) == (0, {"data": "new"})
    assert switch("shop-0", "1", {"data": "old"}) == (1, {"data": "old"})
    assert switch("shop-0", "1", {}) == (0, {"data": "joined"})
    assert switch("shop-1", "1", {"data": "old"}) == (0, {"before-1": "old", "data": "joined"})

    undone = {"before-2": "new", "data": "old"}
    for state in [switched, {"before-1": "old", "before-2": "new"}, undone]:
        assert switch("shop-0", "2", state, undo="1", last="1") == (0, undone), state
    assert switch("shop-0", "2", {"data": "new"}, undo="1", last="1") == (1, {"data": "new"})
    assert switch("shop-3", "2", {"data": "new"}, undo="1", last="1") == (0, {"before-2": "new", "data": "joined"})
    assert switch("shop-4", "2", {"data": "old"}, undo="1") == (0, {"data": "old"})


def command_of_pod(pod: Any) -> list[str]:
    """Returns the command of a CronJob's pod, with the URL from its environment as an argument."""
    container = pod["containers"][0]
    return [*container["command"], "--url", variables_of(container)["CASTY_URL"]]


def command_of(unit: str) -> list[str]:
    """Returns the command of a unit, with the URL from its environment as an argument."""
    url = re.findall("^Environment=CASTY_URL=(.*)", unit, re.MULTILINE)[0]
    return [*shlex.split(re.findall("^ExecStart=(.*)", unit, re.MULTILINE)[0]), "--url", url]


def check_units(work: Path) -> None:
    """systemd has no complaint. It only warns about an unknown key, so any output is an error."""
    units = [*DEPLOY.glob("systemd/*.service"), *DEPLOY.glob("systemd/*.timer")]
    for unit in units:
        (work / unit.name).write_text(unit.read_text().replace("/usr/local/bin", str(PROGRAMS)))
    complaints = run("systemd-analyze", "verify", *(work / unit.name for unit in units))
    assert not complaints, complaints


def check_dockerfile() -> None:
    """The image has the compiler that the repository pins."""
    channel = tomllib.loads((DEPLOY.parent / "rust-toolchain.toml").read_text())["toolchain"]["channel"]
    assert f"FROM rust:{channel}-" in (DEPLOY / "docker/Dockerfile").read_text()


def check_runbooks() -> None:
    """Each alert names a page that exists, and the index of the runbooks names each alert."""
    index = (DEPLOY.parent / "docs/runbooks/README.md").read_text()
    for group in yaml.safe_load((DEPLOY / "prometheus/alerts.yml").read_text())["groups"]:
        for rule in group["rules"]:
            assert (DEPLOY.parent / rule["annotations"]["runbook"]).is_file(), rule
            assert f"`{rule['alert']}`" in index, rule


@contextmanager
def cluster(work: Path) -> Iterator[tuple[str, str]]:
    """Runs three nodes as systemd would, with other addresses and paths. Yields the admin and API URLs of the first."""
    addresses = [free_address() for _ in range(9)]
    nodes, admins, apis = addresses[:3], addresses[3:6], addresses[6:]
    (work / "archive").mkdir()
    with ExitStack() as stack:
        systemd = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        systemd.bind(str(work / "notify"))
        systemd.settimeout(TIMEOUT)
        processes = []
        for index in range(3):
            variables = {
                "NOTIFY_SOCKET": str(work / "notify"),
                "CASTY_CONFIG": str(DEPLOY / "systemd/shop.toml"),
                "CASTY_NODE_ID": f"node-{index}",
                "CASTY_ZONE": f"zone-{index}",
                "CASTY_BIND": nodes[index],
                "CASTY_ADVERTISE": nodes[index],
                "CASTY_SEEDS": ",".join(nodes),
                "CASTY_DATA_DIR": str(work / f"data-{index}"),
                "CASTY_SECRET_FILE": str(work / "secrets/secret"),
                "CASTY_ARCHIVE": str(work / "archive"),
                "CASTY_ARCHIVE_KEYS_FILE": str(work / "secrets/archive.keys"),
                "CASTY_HTTP_API": apis[index],
                "CASTY_HTTP_ADMIN": admins[index],
                "CASTY_HTTP_TOKENS_FILE": str(work / "secrets/tokens"),
                "CASTY_HTTP_BACKUP_DIR": str(work / f"backups-{index}"),
                "CASTY_SHOP_TOKENS_FILE": str(work / "secrets/api.tokens"),
                # No database has its socket in this folder. A mirror that fails has all metrics too.
                "SHOP_MIRROR": f"host={work} user=shop dbname=reports",
                # A busy machine delays the heartbeats of programs that are not optimised.
                "CASTY_ELECTION_TIMEOUT": "2s",
                "CASTY_LINK_TIMEOUT": "10s",
                "RUST_LOG": "warn",
            }
            process = Process([PROGRAMS / "shop", "node"], work / f"node-{index}.log", env=variables)
            processes.append(stack.enter_context(process))
        for _ in processes:
            while b"READY=1" not in systemd.recv(4096):
                pass
        yield f"http://{admins[0]}", f"http://{apis[0]}"
        for process in processes:
            process.terminate()
        assert [process.wait(TIMEOUT) for process in processes] == [0, 0, 0]


def get(url: str | urllib.request.Request) -> str:
    with HTTP.open(url, timeout=TIMEOUT) as response:
        return str(response.read().decode())


def check_probes(admin: str) -> None:
    container = node_container()
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"]:
        get(admin + container[probe]["httpGet"]["path"])


def call_entities(work: Path, api: str) -> None:
    """Calls entities of all groups, so that each node has their metrics. The host is the name of the service."""
    token = (work / "secrets/api.token").read_text().strip()
    headers = {"Host": "shop:8080", "Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    for index in range(50):
        get(urllib.request.Request(f"{api}/customer/{index}/register", b'{"email": "a@example.org"}', headers))


def check_backups(work: Path, admin: str) -> None:
    """The commands of the CronJob and of the timer work, the node keeps seven backups, and each has a copy."""
    unit = (DEPLOY / "systemd/shop-backup.service").read_text()
    commands = [command_of_pod(pod_of_cron_job("shop-backup")), command_of(unit)]
    names = []
    for _, *arguments in commands * 4:
        arguments[arguments.index("--url") + 1] = admin
        arguments[arguments.index("--token-file") + 1] = str(work / "secrets/backup.token")
        arguments[arguments.index("--into") + 1] = str(work / "copies")
        names.append(re.findall(r"Backup (\S+) is complete", run(PROGRAMS / "casty", *arguments))[0])
        time.sleep(1)  # The name of a backup is the second in which it began.
    kept = sorted(os.listdir(work / "backups-0"))
    assert kept == sorted(names[1:]), (kept, names)
    assert sorted(os.listdir(work / "copies")) == sorted(names)
    copy = str(work / "copies" / names[0])
    run(PROGRAMS / "casty", "recover", "--into", str(work / "restored"), "--node", "new-0", copy)


def check_archive(work: Path, admin: str) -> None:
    """The commands of the CronJob and of the timer verify the archive, and a damaged object reaches the alert."""
    places = {
        tomllib.loads((DEPLOY / "systemd/shop.toml").read_text())["archive"]: str(work / "archive"),
        "/var/tmp": str(work),
        "http://127.0.0.1:9001": admin,
        "http://shop-admin:9001": admin,
    }
    # Each command finds only the secrets that its unit or its pod is given.
    unit = (DEPLOY / "systemd/shop-verify.service").read_text()
    for name, file in re.findall("LoadCredential=(.*):/etc/shop/(.*)", unit):
        places[f"${{CREDENTIALS_DIRECTORY}}/{name}"] = str(work / "secrets" / file)
    pod = pod_of_cron_job("shop-verify")
    for item in next(volume["secret"]["items"] for volume in pod["volumes"] if "secret" in volume):
        places[f"/etc/shop/{item['path']}"] = str(work / "secrets" / item["key"])
    container = pod["containers"][0]
    of_pod = {
        "CASTY_ARCHIVE": str(work / "archive"),
        "CASTY_ARCHIVE_KEYS_FILE": places[variables_of(container)["CASTY_ARCHIVE_KEYS_FILE"]],
    }
    jobs = [(command_of_pod(pod), of_pod), (command_of(unit), {})]

    run(PROGRAMS / "casty", "archive", "point", "--url", admin, "--token-file", work / "secrets/admin.token")
    base = max(work.glob("archive/*/*/bases/*"))
    intact = base.read_bytes()
    for (_, *arguments), variables in jobs:
        command = [str(PROGRAMS / "casty"), *(places.get(argument, argument) for argument in arguments)]
        base.write_bytes(intact[:-1])
        failed = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert failed.returncode != 0 and base.name in failed.stderr, failed
        wait_for_gauge(admin, "casty_archive_degraded", 1)
        base.write_bytes(intact)
        run(*command, variables=variables)
        wait_for_gauge(admin, "casty_archive_degraded", 0)


def wait_for_gauge(admin: str, name: str, value: int) -> None:
    sample = re.compile(rf"^{name}\S* {value}$", re.MULTILINE)
    wait_until(f"{name} is {value}", lambda: bool(sample.search(get(f"{admin}/metrics"))), seconds=30)


def queries() -> list[str]:
    groups = yaml.safe_load((DEPLOY / "prometheus/alerts.yml").read_text())["groups"]
    panels = json.loads((DEPLOY / "grafana/dashboard.json").read_text())["panels"]
    found = [rule["expr"] for group in groups for rule in group["rules"]]
    return found + [item["expr"].replace("$__rate_interval", "5m") for panel in panels for item in panel["targets"]]


def missing_in(scrape: str) -> set[str]:
    """Returns the metrics, labels and values of labels that a query names and the scrape lacks."""
    samples = re.findall(r"^(\w+)(.*)", scrape, re.MULTILINE)
    missing = set()
    for query in queries():
        labels = {label for names in re.findall(r"by \((.*?)\)", query) for label in names.split(", ")}
        wanted = {f"{label}=" for label in labels - {"job", "instance"}}
        wanted |= set(re.findall(r'\b(?!job)\w+="\w+"', query))
        for metric in re.findall(r"casty_\w+", query):
            text = "".join(rest for name, rest in samples if name == metric)
            missing |= {f"{metric} {part}" for part in wanted | {" "} if part not in text}
    return missing


def check_metrics(work: Path, admin: str) -> None:
    """The queries of the alerts and of the dashboard parse, and use only what a node exports."""
    rules = [{"record": f"query:{index}", "expr": query} for index, query in enumerate(queries())]
    (work / "queries.yml").write_text(json.dumps({"groups": [{"name": "queries", "rules": rules}]}))
    run("promtool", "check", "rules", work / "queries.yml")

    def check_exported() -> None:
        missing = missing_in(get(f"{admin}/metrics"))
        assert not missing, f"the node does not export {sorted(missing)}"

    retry(check_exported, (AssertionError,), seconds=30)
    run("promtool", "check", "metrics", stdin=get(f"{admin}/metrics"))


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        work = Path(folder)
        run(DEPLOY / "create-secrets", work / "secrets")
        check_settings(work)
        check_kustomizations(work)
        check_https_in_kubernetes(work)
        check_switch(work)
        check_units(work)
        check_dockerfile()
        check_runbooks()
        with cluster(work) as (admin, api):
            token = work / "secrets/admin.token"
            print(run(PROGRAMS / "casty", "status", "--wait", "60s", "--url", admin, "--token-file", token))
            check_probes(admin)
            call_entities(work, api)
            check_backups(work, admin)
            check_archive(work, admin)
            check_metrics(work, admin)
    print("the files in deploy/ fit the programs")


if __name__ == "__main__":
    main()
