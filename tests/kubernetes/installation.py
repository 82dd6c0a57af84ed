"""One installation of the shop in its own namespace, operated with the commands of the pages."""

import json
import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from launcher import wait_until
from pages import read_blocks

REPOSITORY = Path(__file__).resolve().parents[2]
CLUSTER = REPOSITORY / "tests/kubernetes/cluster"
STATE = Path(os.environ["KUBECONFIG"]).parent
README = "deploy/README.md"
IMAGE = "casty.test/shop"
S3 = "http://10.88.0.100:8333"
COMMAND_SECONDS = 420

# All machines share the CPUs of one computer, which delays heartbeats.
PATIENT = {"CASTY_ELECTION_TIMEOUT": "1.5s", "CASTY_LINK_TIMEOUT": "6s"}

Result = subprocess.CompletedProcess[str]


class Installation:
    """A namespace, with an operator's copy of `deploy/`."""

    def __init__(self, namespace: str, work: Path, programs: Path) -> None:
        self.namespace = namespace
        self.work = work
        self.log = work / "commands.log"
        self.notes: list[str] = []
        shutil.copytree(REPOSITORY / "deploy", work / "deploy", ignore=shutil.ignore_patterns("secrets", "certs"))
        shutil.copy(os.environ["KUBECONFIG"], work / "kubeconfig")
        (work / "s3.env").write_text("AWS_ACCESS_KEY_ID=shop\nAWS_SECRET_ACCESS_KEY=test\n")
        self._variables = os.environ | {
            "HOME": str(work),
            "KUBECACHEDIR": str(work / "cache"),
            "KUBECONFIG": str(work / "kubeconfig"),
            "PATH": f"{programs}:{os.environ['PATH']}",
        }
        self.run(f"kubectl config set-context --current --namespace {namespace}")
        # The operator has rights only in this namespace.
        self.run("kubectl config set users.test.act-as operator")
        self.create_namespace()

    def attempt(self, command: str, **variables: str) -> Result:
        """Runs a shell command in the operator's directory, and logs it with its output."""
        started = time.strftime("%T")
        result = subprocess.run(
            ["timeout", str(COMMAND_SECONDS), "bash", "-e", "-o", "pipefail", "-c", command],
            cwd=self.work,
            env=self._variables | variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        with self.log.open("a") as log:
            output = "" if command.endswith("json") else result.stdout
            log.write(f"{started} $ {command}\n{output}{result.stderr}")
        return result

    def run(self, command: str, **variables: str) -> str:
        """Runs a command that must succeed, and returns its output."""
        result = self.attempt(command, **variables)
        assert result.returncode == 0, f"`{command}` exited with {result.returncode}:\n{result.stdout}{result.stderr}"
        return result.stdout

    def run_as_administrator(self, command: str) -> str:
        return self.run(command, KUBECONFIG=os.environ["KUBECONFIG"])

    def rejects(self, command: str, reason: str) -> None:
        result = self.attempt(command)
        assert result.returncode != 0, f"`{command}` was not rejected: {result.stdout}"
        assert reason in result.stderr, f"`{command}` failed without saying {reason!r}: {result.stderr}"

    def follow(self, page: str, section: str, *steps: int, **variables: str) -> str:
        """Runs all commands of these steps of a page, and returns their output."""
        return "".join(self.run(text, **variables) for step in steps for text in commands(page, section, step))

    def edit(self, file: str, replacements: dict[str, str]) -> None:
        """Edits a file of `deploy/kubernetes`."""
        path = self.work / "deploy/kubernetes" / file
        text = path.read_text()
        for old, new in replacements.items():
            assert old in text, f"{file} does not contain {old!r}"
            text = text.replace(old, new)
        path.write_text(text)

    def create_namespace(self) -> None:
        name = self.namespace
        self.run_as_administrator(f"""
            kubectl create namespace {name}
            kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted
            kubectl create rolebinding operator --namespace {name} --clusterrole admin --user operator""")

    def delete_namespace(self) -> None:
        self.run_as_administrator(f"kubectl delete namespace {self.namespace}")

    def bucket_settings(self) -> dict[str, str]:
        return {"YOUR-BUCKET/shop": f"archive/{self.namespace}", "https://s3.example.org": S3}

    def configure(self) -> None:
        """Sets the image and the bucket as the README says, and lets several installations fit on one computer."""
        self.edit("image/kustomization.yaml", {"newName: registry.example.org/shop": f"newName: {IMAGE}"})
        self.edit("kustomization.yaml", self.bucket_settings())
        self.edit("base/shop.yaml", small_machines("  CASTY_JOIN_ONLY:"))

    def enable(self, component: str) -> None:
        self.edit("kustomization.yaml", {f"# - {component}": f"- {component}"})

    def start(self, *, with_https: bool = False) -> None:
        self.follow(README, "Secrets", 0)
        self.configure()
        if with_https:
            self.enable("https")
            self.follow(README, "HTTPS in Kubernetes", 1)
        self.follow(README, "First start", 3, 4, 5)

    def get(self, what: str) -> Any:
        return json.loads(self.run(f"kubectl get {what} --output json"))

    def casty(self, arguments: str, pod: str = "shop-0") -> str:
        return self.run(f"kubectl exec {pod} -- casty {arguments}")

    def replicas(self) -> int:
        return int(self.get("statefulset/shop")["spec"]["replicas"])

    def pods(self) -> dict[str, Any]:
        return {pod["metadata"]["name"]: pod for pod in self.get("pods --selector app=shop")["items"]}

    def ready_pods(self) -> set[str]:
        return {name for name, pod in self.pods().items() if is_ready(pod)}

    def wait_for_pods(self, count: int) -> None:
        """Waits until exactly this many pods exist, even if some are pending."""
        wait_until(f"there are {count} pods", lambda: len(self.pods()) == count)

    def wait_for_nodes(self, count: int) -> None:
        """Waits until exactly this many pods exist and are ready, and casty agrees."""
        names = {f"shop-{number}" for number in range(count)}
        wait_until(f"{count} pods are ready", lambda: set(self.pods()) == self.ready_pods() == names, seconds=240)
        status = self.casty("status --wait 4m --token-file /etc/shop/admin.token")
        assert f"All {count} nodes are up" in status, status

    def wait_for_dns(self) -> None:
        """Waits until the DNS lists all pods. Its cache can have an answer from before some of them existed."""
        addresses = {pod["status"]["podIP"] for pod in self.pods().values()}
        lookup = "kubectl exec shop-0 -- getent ahostsv4 shop-nodes"
        wait_until("the DNS lists all pods", lambda: addresses <= set(self.attempt(lookup).stdout.split()), seconds=60)

    def claims(self) -> dict[str, str]:
        """Returns the volume of each claim that is not being deleted."""
        claims = [claim for claim in self.get("pvc")["items"] if "deletionTimestamp" not in claim["metadata"]]
        return {claim["metadata"]["name"]: claim["spec"].get("volumeName", "") for claim in claims}

    def zone_of(self, claim: str) -> str:
        return self.claims()[claim].rsplit("-", 1)[0]

    def directory_of(self, claim: str) -> Path:
        return STATE / "volumes" / self.claims()[claim]

    def evict(self, pod: str) -> Result:
        """Asks for an eviction, as `kubectl drain` does for each pod of a machine."""
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        path = f"/api/v1/namespaces/{self.namespace}/pods/{pod}/eviction"
        return self.attempt(f"echo '{eviction}' | kubectl create --raw {path} --filename -")

    @contextmanager
    def cut_off(self, name: str) -> Iterator[None]:
        """Drops the traffic between a pod and the other nodes, in the network of its machine."""
        pod = self.pods()[name]
        nft = f"{CLUSTER} on {pod['spec']['nodeName'].removeprefix('machine-')} nft"
        rules = "".join(f"ip {side} {pod['status']['podIP']} tcp dport 8001 drop; " for side in ("saddr", "daddr"))
        rules += rules.replace("dport", "sport")
        self.run(
            f"{nft} 'table ip {self.namespace} {{ chain cut {{ type filter hook forward priority -10; {rules} }}; }}'"
        )
        try:
            yield
        finally:
            self.run(f"{nft} delete table ip {self.namespace}")

    def seconds_until_ready(self, pod: str) -> int:
        """Returns the time from the first line of a node's log to the one that says that it is ready."""
        log = self.run(f"kubectl logs {pod}")
        times = []
        for ending in ("", "casty_http::run: ready"):
            found = re.search(rf"T(\d\d):(\d\d):(\d\d).*{ending}", log)
            assert found, log
            times.append(3600 * int(found[1]) + 60 * int(found[2]) + int(found[3]))
        return (times[1] - times[0]) % 86400

    def record_state(self) -> None:
        """Adds what explains a failure to the log."""
        self.attempt("kubectl get pods,pvc,jobs --output wide; kubectl events | tail -n 30")
        self.attempt("kubectl logs --selector app --all-containers --prefix --tail 60 --ignore-errors")


def commands(page: str, section: str, step: int) -> list[str]:
    """Returns the commands of one step of a page. Those outside of a numbered list are step 0."""
    found = [block.text for block in read_blocks(REPOSITORY / page) if (block.section, block.step) == (section, step)]
    assert found, f"{page} has no command in step {step} of {section}"
    return found


def small_machines(config_line: str) -> dict[str, str]:
    """Returns the edits that lower the CPU request, and that add longer timeouts before a line of a ConfigMap."""
    timeouts = "".join(f"  {name}: {value}\n" for name, value in PATIENT.items())
    return {'cpu: "1"': "cpu: 10m", config_line: timeouts + config_line}


def is_ready(pod: Any) -> bool:
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
