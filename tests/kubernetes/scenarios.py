"""What happens to an installation. Each scenario gets an empty namespace, and returns its load for the report."""

import ipaddress
import re
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from installation import IMAGE, README, REPOSITORY, S3, STATE, Installation, commands, small_machines
from launcher import retry, wait_until
from load import Load

DEPLOY = "docs/runbooks/deploy-and-roll-back.md"
NODES = "docs/runbooks/nodes.md"
RESTORE = "docs/runbooks/back-up-and-restore.md"
SECTION = "In Kubernetes"

APPLY = "kubectl apply --kustomize deploy/kubernetes"
SCALE = "kubectl scale statefulset/shop --replicas"
# The last commit of the manifests that had no kustomization.
EARLIER = "084210dc"
# The DNS of the cluster keeps an answer for 30 seconds.
READY_SECONDS = 10


def first_start(shop: Installation) -> Load:
    """Three nodes start in three zones, and deleting the manifests in any way keeps the data and the backups."""
    shop.start()
    load = Load(shop)
    with load.running():
        shop.follow(README, "First start", 6)
        assert len({shop.zone_of(f"data-shop-{number}") for number in range(3)}) == 3
        [call] = commands(README, "Using the cluster", 0)
        shop.run(f"{call} --fail --connect-to ::{shop.get('service/shop')['spec']['clusterIP']}:")
        pods = pod_ids(shop)
        for verb in ("apply", "delete"):
            shop.rejects(f"kubectl {verb} --filename deploy/kubernetes", "Kustomization")
        shop.run(APPLY)
        load.wait_for_round()
        assert pod_ids(shop) == pods

    claims = shop.claims()
    shop.run("kubectl delete --kustomize deploy/kubernetes")
    shop.attempt("kubectl delete --recursive --filename deploy/kubernetes")
    wait_until("the pods are gone", lambda: not shop.pods())
    assert shop.claims() == claims
    shop.run(f"{APPLY} && {SCALE} 3")
    shop.wait_for_nodes(3)
    load.audit()
    assert len(list_backups(shop)) == 1
    return load


def rolling_restart(shop: Installation) -> Load:
    shop.start()
    load = Load(shop)
    with load.running():
        restart_all(shop)
    return load


def bad_image(shop: Installation) -> Load:
    """A deploy stops at the first pod whose image is missing, and the same command rolls it back."""
    deploy, _ = commands(DEPLOY, SECTION, 0)
    shop.start()
    load = Load(shop)
    with load.running():
        before = pod_ids(shop)
        shop.edit("image/kustomization.yaml", {'newTag: "1"': 'newTag: "missing"'})
        shop.rejects(deploy.replace("30m", "45s"), "timed out")
        assert shop.ready_pods() == {"shop-0", "shop-1"}
        assert "disruption budget" in shop.evict("shop-0").stderr

        shop.edit("image/kustomization.yaml", {'newTag: "missing"': 'newTag: "1"'})
        shop.run(deploy)
        shop.wait_for_nodes(3)
        assert {pod for pod, _ in pod_ids(shop) - before} == {"shop-2"}
    return load


def eviction(shop: Installation) -> Load:
    """The disruption budget allows one eviction at a time."""
    shop.start()
    shop.wait_for_dns()
    load = Load(shop)
    with load.running():
        for pod, other in (("shop-0", "shop-1"), ("shop-1", "shop-2")):
            evict_when_allowed(shop, pod)
            assert "disruption budget" in shop.evict(other).stderr
            shop.wait_for_nodes(3)
            check_quick_start(shop, pod)
    return load


def cut_off(shop: Installation) -> Load:
    """A pod that reaches no other node is not ready, so no other pod can be evicted."""
    shop.start()
    load = Load(shop)
    with load.running():
        started = time.monotonic()
        with shop.cut_off("shop-2"):
            wait_until("no eviction is allowed", lambda: not allowed_evictions(shop), seconds=60)
            shop.notes.append(f"evictions stop {time.monotonic() - started:.0f} s after the cut")
            assert shop.ready_pods() == {"shop-0", "shop-1"}
            load.wait_for_round()
            assert "disruption budget" in shop.evict("shop-1").stderr
        shop.wait_for_nodes(3)
    return load


def scaling(shop: Installation) -> Load:
    """The cluster grows to five nodes and shrinks to three, and every shortcut is rejected."""
    _, grow, shrink = commands(NODES, SECTION, 0)
    shop.start()
    load = Load(shop)
    with load.running():
        shop.run(grow)
        shop.wait_for_nodes(5)
        shop.run(APPLY)
        assert shop.replicas() == 5
        # There are five machines, so these pods stay pending.
        shop.run(f"{SCALE} 8")
        shop.wait_for_pods(8)
        shop.rejects(f"{SCALE} 5", "several nodes")
        for count in [7, 6, 5]:
            shop.run(f"{SCALE} {count}")
            shop.wait_for_pods(count)
        shop.wait_for_nodes(5)
        load.wait_for_round()

        remedy = "casty leave shop-4"
        shop.rejects(f"{SCALE} 3", remedy)
        shop.rejects(f"{SCALE} 3 --current-replicas 5", remedy)
        shop.rejects("kubectl patch statefulset/shop --patch 'spec: { replicas: 3 }'", remedy)
        shop.rejects("kubectl patch statefulset/shop --patch 'spec: { replicas: null }'", "cannot")
        shop.rejects("kubectl patch statefulset/shop --patch 'spec: { ordinals: { start: 2 } }'", "ordinals.start")
        shop.rejects(f"{SCALE} 4", "has not left")
        with shop.cut_off("shop-1"):
            wait_until("shop-1 is not ready", lambda: "shop-1" not in shop.ready_pods())
            shop.rejects(f"{SCALE} 4", "has not left")
        shop.wait_for_nodes(5)

        shop.run(shrink)
        shop.rejects(f"{SCALE} 3", "casty leave shop-3")
        shop.run(shrink)
        shop.wait_for_nodes(3)
        shop.rejects(f"{SCALE} 2", "fewer than three")
        assert shop.attempt(shrink).returncode != 0
        shop.wait_for_nodes(3)

    # The policy leaves the other StatefulSets of the namespace alone.
    shop.run("""kubectl create --filename - <<<'{"apiVersion": "apps/v1", "kind": "StatefulSet",
        "metadata": {"name": "other"}, "spec": {"replicas": 5, "selector": {"matchLabels": {"app": "other"}},
        "template": {"metadata": {"labels": {"app": "other"}},
        "spec": {"containers": [{"name": "other", "image": "casty.test/pause:1"}]}}}}'""")
    shop.run("kubectl scale statefulset/other --replicas 1")
    return load


def lost_volume(shop: Installation) -> Load:
    replace, _, _ = commands(NODES, SECTION, 0)
    shop.start()
    load = Load(shop)
    with load.running():
        load.wait_for_round()
        volume = shop.claims()["data-shop-1"]
        shutil.rmtree(shop.directory_of("data-shop-1") / "data")
        shop.run(replace)
        shop.wait_for_nodes(3)
        assert shop.claims()["data-shop-1"] != volume
        # Without shop-0, each write needs the new replica.
        evict_when_allowed(shop, "shop-0")
        shop.wait_for_nodes(3)
    return load


def restore_backup(shop: Installation) -> Load:
    """A backup in another zone than shop-0 is restored, after a damaged one was rejected. Then the restore is undone."""
    _, upload = commands(RESTORE, SECTION, 3)
    [switch] = commands(RESTORE, SECTION, 5)
    shop.start()
    load = Load(shop)
    with load.running():
        load.wait_for_round()
        earliest = time.time()
        back_up_in_zone(shop, shop.zone_of("data-shop-1"))
        latest = time.time()
        load.wait_for_round()
        claims = shop.claims()

        [backup] = list_backups(shop)
        file = shop.directory_of("shop-backup-copies") / backup / "cluster.redb"
        intact = file.read_bytes()
        file.write_bytes(intact.replace(b"example.org", b"example.com"))
        shop.run(upload, BACKUP=backup)
        assert "it is damaged" in failed_restore(shop)
        shop.rejects(switch, "timed out")
        file.write_bytes(intact)

        list_backups(shop)
        shop.run(upload, BACKUP=backup)
        assert "is ready" in shop.follow(RESTORE, SECTION, 4)

    history = load.history()
    switched = time.time()
    shop.run(switch)
    shop.rejects(switch, "not found")
    shop.notes.append(f"{load.audit_restore(earliest, latest)} later writes undone")
    resume(shop)
    assert shop.claims() == claims
    # A pod sets its data aside only once.
    shop.run("kubectl delete pod shop-1")
    shop.wait_for_nodes(3)
    assert "previous data" not in shop.run("kubectl logs shop-1 --container switch")

    shop.follow(RESTORE, SECTION, 7, REPLICAS="3")
    shop.wait_for_nodes(3)
    assert load.audit_restore(switched, switched, history) == 0

    # A switch without restored data leaves shop-0 failing, and can be undone too.
    shop.rejects(switch.split("\n", 1)[1].replace("30m", "1s"), "timed out")
    wait_until("shop-0 fails", lambda: "cannot switch" in shop.attempt("kubectl logs shop-0 --container switch").stdout)
    wait_until(
        "shop-1 has switched", lambda: "previous" in shop.attempt("kubectl logs shop-1 --container switch").stdout
    )
    shop.follow(RESTORE, SECTION, 7, REPLICAS="3")
    shop.wait_for_nodes(3)
    load.audit()
    return load


def restore_time(shop: Installation) -> Load:
    """Five nodes go back to a time. The Job rejects a wrong time, and can run twice."""
    _, grow, _ = commands(NODES, SECTION, 0)
    shop.start()
    load = Load(shop)
    shop.run(grow)
    shop.wait_for_nodes(5)
    with load.running():
        load.wait_for_round()
        earliest = time.time()
        shop.casty("archive point")
        wanted = datetime.now(UTC)
        load.wait_for_round()
        shop.casty("archive point")

        shop.follow(RESTORE, SECTION, 2, AT="2020-01-01T00:00Z")
        failed_restore(shop)
        assert "is ready" in shop.follow(RESTORE, SECTION, 2, 4, AT="latest")
        report = shop.follow(RESTORE, SECTION, 2, 4, AT=wanted.isoformat(timespec="milliseconds"))

    shop.follow(RESTORE, SECTION, 5)
    # A restore point that began just before the wanted time may be complete just after it.
    shop.notes.append(f"{load.audit_restore(earliest, wanted.timestamp() + 1)} later writes undone")
    resume(shop)
    with load.running():
        # The two other volumes still have the data of the old cluster.
        shop.run(grow)
        shop.wait_for_nodes(5)
    for number in range(5):
        assert list(shop.directory_of(f"data-shop-{number}").glob("before-*/casty.redb"))

    # There are two timelines now, and a variable of the operator's shell must not choose one.
    timeline = re.findall(r"timeline (\w+) of", report)[0]
    shop.follow(RESTORE, SECTION, 2, AT="latest", TIMELINE=timeline)
    assert "TIMELINE=ID" in failed_restore(shop)
    [start] = commands(RESTORE, SECTION, 2)
    shop.run(start.replace("--output", f"TIMELINE={timeline} --output"), AT="latest")
    shop.follow(RESTORE, SECTION, 4)
    return load


def restore_namespace(shop: Installation) -> Load:
    """The namespace is deleted, and only the bucket and the saved secrets remain."""
    shop.start(with_https=True)
    load = Load(shop)
    with load.running():
        load.wait_for_round()
        earliest = time.time()
        shop.casty("archive point")
        load.wait_for_round()
    shop.delete_namespace()
    latest = time.time()

    shop.create_namespace()
    shop.follow(README, "First start", 4)
    with damaged_base(shop) as base:
        shop.follow(RESTORE, SECTION, 2, AT="latest")
        assert base in failed_restore(shop)
    assert "is ready" in shop.follow(RESTORE, SECTION, 2, 4, AT="latest")
    assert not shop.ready_pods()
    # The runbook's way out if the Job doesn't fit beside shop-0.
    shop.run(f"{SCALE} 0")
    assert "is ready" in shop.follow(RESTORE, SECTION, 2, 4, AT="latest")
    shop.follow(RESTORE, SECTION, 5)
    shop.notes.append(f"{load.audit_restore(earliest, latest)} writes after the last restore point lost")
    resume(shop)
    with load.running():
        shop.follow(README, "First start", 6)
        shop.casty("archive verify")
    return load


def https(shop: Installation) -> Load:
    """A running cluster switches to HTTPS, and its pods are replaced one by one and all at once."""
    shop.start()
    load = Load(shop)
    load.audit()
    shop.enable("https")
    shop.follow(README, "HTTPS in Kubernetes", 1, 2)
    shop.wait_for_nodes(3)
    with load.running():
        shop.follow(README, "First start", 6)
        for pod in shop.pods():
            shop.casty("backup --into /var/backups/shop/download --token-file /etc/shop/backup.token", pod)
            for command in ("top", "calls", "events", "entity customer/c1", "can-stop --order"):
                shop.casty(command, pod)
        restart_all(shop)

    shop.run("kubectl delete pod --selector app=shop")
    shop.wait_for_nodes(3)
    shop.notes.append(f"all at once, ready after {max(map(shop.seconds_until_ready, shop.pods()))} s")
    load.audit()
    return load


def reused_addresses(shop: Installation) -> Load:
    """With TLS, all pods stop, and some come back with the address of another one."""
    # Each machine has its own range of addresses, so these pods share a machine.
    manifest = (shop.work / "deploy/kubernetes/base/shop.yaml").read_text()
    placement = manifest[manifest.index("      affinity:") : manifest.index("      initContainers:")]
    shop.edit("base/shop.yaml", {placement: "      nodeSelector: { kubernetes.io/hostname: machine-5 }\n"})
    shop.start(with_https=True)
    load = Load(shop)

    def addresses() -> dict[ipaddress.IPv4Address, str]:
        return {ipaddress.IPv4Address(pod["status"]["podIP"]): name for name, pod in shop.pods().items()}

    def restart_with_shifted_addresses() -> bool:
        load.audit()
        before = addresses()
        shop.run(f"{SCALE} 0 && kubectl wait pod --selector app=shop --for delete --timeout 2m")
        (STATE / "5/var/lib/cni/networks/pods/last_reserved_ip.0").write_text(str(min(before)))
        shop.run(f"{SCALE} 3")
        shop.wait_for_nodes(3)
        return any(before.get(address, pod) != pod for address, pod in addresses().items())

    wait_until("a pod has the previous address of another", restart_with_shifted_addresses, seconds=300)
    shop.notes.append(f"ready after {max(map(shop.seconds_until_ready, shop.pods()))} s")
    load.audit()
    return load


def migration(shop: Installation) -> Load:
    """A cluster from the earlier manifests, scaled to five nodes, moves to the kustomization."""
    shop.follow(README, "Secrets", 0)
    start_earlier(shop, "true")
    shop.run(f"{SCALE} 5")
    return migrate(shop, 5)


def migration_https(shop: Installation) -> Load:
    """The same for three nodes after `deploy/use-https`, with the certificate of the earlier README."""
    shop.follow(README, "Secrets", 0)
    readme = shop.run(f"git -C {REPOSITORY} show {EARLIER}:{README}")
    switch = re.findall(r"### HTTPS in Kubernetes.*?```sh(.*?)```", readme, re.DOTALL)[0]
    start_earlier(
        shop, switch.replace("default", shop.namespace).replace("deploy/kubernetes", "deploy/kubernetes/earlier")
    )
    shop.enable("https")
    return migrate(shop, 3)


def start_earlier(shop: Installation, preparation: str) -> None:
    shop.run(f"""mkdir deploy/kubernetes/earlier
        git -C {REPOSITORY} archive {EARLIER}:deploy/kubernetes | tar --extract --directory deploy/kubernetes/earlier""")
    for file in ("shop.yaml", "backup.yaml", "verify.yaml"):
        shop.edit(f"earlier/{file}", {"registry.example.org/shop": IMAGE})
    shop.edit("earlier/shop.yaml", shop.bucket_settings() | small_machines("  AWS_REGION:"))
    shop.run(preparation)
    shop.run("""kubectl create secret generic shop --from-file deploy/secrets
        kubectl create secret generic shop-s3 --from-env-file ~/s3.env
        kubectl apply --filename deploy/kubernetes/earlier""")
    shop.wait_for_nodes(3)


def migrate(shop: Installation, count: int) -> Load:
    shop.wait_for_nodes(count)
    load = Load(shop)
    with load.running():
        shop.follow(README, "First start", 6)
        claims, before = shop.claims(), pod_ids(shop)
        shop.configure()
        shop.rejects(APPLY, "updates to statefulset spec")
        assert shop.replicas() == count

        shop.follow(README, "Migrate from the earlier manifests", 2)
        shop.wait_for_nodes(count)
        assert not pod_ids(shop) & before
        shop.run(APPLY)
        assert shop.replicas() == count
        assert shop.claims() == claims
        shop.rejects(f"{SCALE} {count - 2}", "casty-scale-down")
        shop.follow(README, "First start", 6)
        assert len(list_backups(shop)) == 2
    return load


def pod_ids(shop: Installation) -> set[tuple[str, str]]:
    return {(name, pod["metadata"]["uid"]) for name, pod in shop.pods().items()}


def allowed_evictions(shop: Installation) -> int:
    return int(shop.get("poddisruptionbudget/shop")["status"]["disruptionsAllowed"])


def evict_when_allowed(shop: Installation, pod: str) -> None:
    def evict() -> None:
        result = shop.evict(pod)
        assert result.returncode == 0, result.stderr

    retry(evict, (AssertionError,))


def restart_all(shop: Installation) -> None:
    _, restart = commands(DEPLOY, SECTION, 0)
    before = pod_ids(shop)
    shop.wait_for_dns()
    shop.run(restart)
    shop.wait_for_nodes(3)
    assert not pod_ids(shop) & before
    check_quick_start(shop, *shop.pods())


def check_quick_start(shop: Installation, *pods: str) -> None:
    seconds = [shop.seconds_until_ready(pod) for pod in pods]
    shop.notes.append(f"ready after {seconds} s")
    assert max(seconds) <= READY_SECONDS, f"{pods} took {seconds} s to become ready"


def back_up_in_zone(shop: Installation, zone: str) -> None:
    """Takes the first backup, which ties the volume of the copies to this zone."""
    patch = f"spec: {{ template: {{ spec: {{ nodeSelector: {{ topology.kubernetes.io/zone: {zone} }} }} }} }}"
    shop.run(f"""kubectl create job first-backup --from cronjob/shop-backup --dry-run=client --output yaml |
        kubectl patch --local --filename - --patch '{patch}' --output yaml | kubectl create --filename -
        kubectl wait job/first-backup --for condition=complete --timeout 5m""")
    assert shop.zone_of("shop-backup-copies") == zone != shop.zone_of("data-shop-0")


@contextmanager
def damaged_base(shop: Installation) -> Iterator[str]:
    """Changes a byte in the archive's newest base backup, and yields the name of that object."""
    curl = """curl --fail --silent --show-error --aws-sigv4 aws:amz:us-east-1:s3 --user shop:test \
        --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD'"""
    listing = shop.run(f"{curl} '{S3}/archive?prefix={shop.namespace}'")
    key = max(re.findall(r"<Key>([^<]*/bases/[^<]*)</Key>", listing))
    shop.run(f"{curl} --output intact {S3}/archive/{key}")
    damaged = bytearray((shop.work / "intact").read_bytes())
    damaged[len(damaged) // 2] ^= 1
    (shop.work / "damaged").write_bytes(damaged)

    shop.run(f"{curl} --upload-file damaged {S3}/archive/{key}")
    yield Path(key).name
    shop.run(f"{curl} --upload-file intact {S3}/archive/{key}")


def failed_restore(shop: Installation) -> str:
    """Waits for the restore Job, which must fail, and returns its log."""
    [wait] = commands(RESTORE, SECTION, 4)
    result = shop.attempt(wait)
    assert result.returncode != 0, result.stdout
    return result.stdout


def list_backups(shop: Installation) -> list[str]:
    listing, _ = commands(RESTORE, SECTION, 3)
    return re.findall(r"^\d{4}-\S+Z$", shop.run(listing), re.MULTILINE)


def resume(shop: Installation) -> None:
    shop.follow(RESTORE, SECTION, 6)
    shop.wait_for_nodes(3)


# The longest come first.
SCENARIOS: list[Callable[[Installation], Load]] = [
    migration,
    migration_https,
    restore_backup,
    restore_time,
    scaling,
    https,
    restore_namespace,
    bad_image,
    first_start,
    rolling_restart,
    eviction,
    cut_off,
    lost_volume,
    reused_addresses,
]
