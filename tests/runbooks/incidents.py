"""Causes the incident of each runbook, follows the page, and checks that the data has survived."""

import contextlib
import os
import re
import secrets
import shutil
import subprocess
import threading
import time
import urllib.error
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from pages import CheckError
from remains import expect_places, read_object
from stage import FOUNDERS, Stage, wait_until

# casty drops a timeline only when its last point is a minute old.
SECONDS_UNTIL_DROP = 61


class NotStagedError(Exception):
    """This machine cannot cause the incident."""


def found(stage: Stage) -> None:
    """Starts three nodes, in which Ann has 100 cents and Bob has 50."""
    stage.start(*FOUNDERS)
    stage.call("ann/deposit", {"cents": 100})
    stage.call("bob/deposit", {"cents": 50})


def restart_all(stage: Stage) -> None:
    stage.follow("Restart all nodes", page="deploy-and-roll-back")


@contextlib.contextmanager
def deposits(stage: Stage) -> Iterator[None]:
    """Pays into Bob's account five times a second. The calls may fail."""
    done = threading.Event()

    def pay() -> None:
        while not done.wait(0.2):
            with contextlib.suppress(urllib.error.HTTPError):
                stage.call("bob/deposit", {"cents": 1}, "node-2")

    with ThreadPoolExecutor() as pool:
        paying = pool.submit(pay)
        try:
            yield
        finally:
            done.set()
        paying.result()


def deploy_a_bad_release(stage: Stage) -> None:
    """Each deposit panics on the updated node. The page must notice that before a second node has the release."""
    found(stage)
    stage.follow("Deploy", 3)
    stage.run("ssh node-1 touch deposits-panic")
    stage.call("ann/deposit", {"cents": 1})
    trial = next(block for block in stage.blocks if (block.section, block.step) == ("Deploy", 4))
    with deposits(stage):
        stage.expect_failure(f"({trial.text})", "Panics in: account")
    stage.call("ann/deposit", {"cents": 1})
    stage.run("ssh node-1 rm deposits-panic")
    stage.follow("Undo a canary")
    stage.expect_balance("ann", 102)


def deploy_and_roll_back(stage: Stage) -> None:
    found(stage)
    stage.run("../node-1/opt/shop/v1/shop contract old.contract")
    stage.run("../node-1/opt/shop/v2/shop contract new.contract")
    stage.follow("Deploy", 1, 2, 3)
    with deposits(stage):
        stage.follow("Deploy", 4, 5)
    stage.follow("Restart all nodes")
    stage.follow("Deploy", 7)
    stage.run("""echo '{"type":"account","id":"ann","version":2,"set":{"note":"vip"}}' | casty import -""")
    stage.call("ann/deposit", {"cents": 1})
    stage.follow("Roll back", 1, 2)
    stage.follow("Restart all nodes")
    stage.follow("Roll back", 4)
    stage.call("ann/deposit", {"cents": 1})
    stage.expect_balance("ann", 102)

    # The rollback has kept the field that only version 2 knows.
    stage.run("ssh node-1 ln -sf /opt/shop/v2/shop /usr/local/bin/shop && ssh node-1 systemctl restart shop")
    if '"note":"vip"' not in stage.run("casty export account ann"):
        raise CheckError("the rollback has lost the new field")


def retire_a_state_machine(stage: Stage) -> None:
    for machine in FOUNDERS:
        stage.run(f"ssh {machine} touch with-rates")
    found(stage)
    for machine in FOUNDERS:
        stage.run(f"ssh {machine} rm with-rates")
    stage.follow("Retire a state machine", 1, 2, 3)
    stage.run("ssh node-3 systemctl restart shop")
    stage.follow("Retire a state machine", 4)
    stage.expect_balance("ann", 100)


def change_nodes(stage: Stage) -> None:
    found(stage)
    stage.kill("node-3")
    stage.follow("Start a node that has stopped")
    stage.kill("node-2")
    stage.follow("Replace a node")
    stage.expect_balance("ann", 100, "node-2")
    stage.follow("Add a node")
    stage.expect_balance("ann", 100, "node-4")
    stage.follow("Remove a running node")
    stage.follow("Add a node", 2, 3)
    stage.lose("node-4")
    stage.follow("Remove a node that is gone")
    stage.expect_balance("ann", 100)


def back_up_and_restore(stage: Stage) -> None:
    found(stage)
    stage.follow("Back up")
    stage.call("ann/deposit", {"cents": 1})
    stage.follow("Restore")
    stage.expect_failure("casty status", "casty resume account")
    stage.follow("Reconcile and resume")
    stage.expect_balance("ann", 100, "node-3")


def lose_a_majority(stage: Stage) -> None:
    found(stage)
    stage.kill("node-2", "node-3")
    stage.follow("Choose a procedure")
    stage.follow("A: Start the nodes again")
    stage.call("ann/deposit", {"cents": 1})
    stage.run("casty status --wait 2m")
    log = stage.folder / "node-1/log"
    downs = log.read_text().count("a node is down")
    stage.lose("node-2", "node-3")
    # With the long `link_timeout` of this check, that takes longer than `casty recover` waits for it.
    wait_until("node-1 knows that both are down", lambda: log.read_text().count("a node is down") >= downs + 2)
    stage.follow("B: Continue on the running nodes")
    stage.expect_balance("ann", 101, "node-3")


def lose_all_nodes_but_a_folder(stage: Stage) -> None:
    found(stage)
    stage.expect_balance("bob", 50)
    stage.lose("node-2", "node-3")
    stage.kill("node-1")
    stage.follow("C: Build a new cluster from the remaining folders")
    stage.follow("Restore", 4, 5, 6, page="back-up-and-restore")
    stage.follow("Reconcile and resume", page="back-up-and-restore")
    stage.expect_balance("ann", 100, "node-3")


@contextlib.contextmanager
def small_disk(folder: Path) -> Iterator[None]:
    mounted = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", folder], capture_output=True, text=True, check=False
    )
    if mounted.returncode != 0:
        raise NotStagedError(f"a small disk needs root or user namespaces: {mounted.stderr.strip()}")
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def fill_a_disk(stage: Stage) -> None:
    data = stage.folder / "node-2/var/lib/shop"
    with small_disk(data):
        found(stage)
        with (data / "casty.redb.given-up-1").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(data).free - 4 * 1024 * 1024)
        stage.call("ann/deposit", {"cents": 1})
        stage.follow("Steps")
        stage.call("ann/deposit", {"cents": 1}, "node-2")
        stage.expect_balance("ann", 102)


def rotate_the_secret(stage: Stage) -> None:
    found(stage)
    old_secret = (stage.folder / "node-1/etc/shop/secret").read_text()
    for steps in [(1, 2), (3, 4), (5,)]:
        stage.follow("Change the secret of the nodes", *steps)
        restart_all(stage)
    stage.follow("Change the secret of the nodes", 6)
    stage.expect_balance("ann", 100)
    for machine in FOUNDERS:
        if (stage.folder / machine / "etc/shop/secret").read_text() == old_secret:
            raise CheckError(f"{machine} still has the old secret")
    stage.run("cp page.token old.token")
    stage.follow("Change a token")


def issue(stage: Stage, folder: str, days: int) -> None:
    """Creates a certificate for each founder. The CA is the one in the folder, or a new one."""
    hosts = " ".join(f"--host {machine},127.0.0.1" for machine in FOUNDERS)
    stage.run(f"casty certs --out {folder} --days {days} {hosts}")


def gauge(stage: Stage, machine: str, name: str) -> float:
    metrics = stage.run(f"curl --silent --noproxy '*' http://{machine}.example.org:9001/metrics")
    return float(re.findall(rf"^{name}\S* (\S+)", metrics, re.MULTILINE)[0])


def expiry(stage: Stage, machine: str) -> float:
    """Returns when the certificate expires that a node uses."""
    return gauge(stage, machine, "casty_certificate_expiry_timestamp_seconds")


def rotate_certificates(stage: Stage) -> None:
    issue(stage, "first", 365)
    for machine in FOUNDERS:
        stage.run(f"ssh {machine} tee /etc/shop/ca.pem <first/ca.pem")
        stage.run(f"ssh {machine} tee /etc/shop/node.pem <first/{machine}.pem")
        stage.run(f"ssh {machine} tee /etc/shop/node.key <first/{machine}.key")
    stage.edit(
        "# /etc/shop/shop.toml on node-1, node-2 and node-3\n"
        '+tls.ca_file = "/etc/shop/ca.pem"\n'
        '+tls.cert_file = "/etc/shop/node.pem"\n'
        '+tls.key_file = "/etc/shop/node.key"'
    )
    found(stage)
    stage.run("mkdir renewed && cp first/ca.* renewed")
    issue(stage, "renewed", 730)
    expiries = [expiry(stage, machine) for machine in FOUNDERS]
    stage.follow("Renew the certificates of the nodes")
    wait_until("the nodes use the new files", lambda: all(expiry(stage, it) > max(expiries) for it in FOUNDERS))
    issue(stage, "new-ca", 365)
    stage.follow("Change the CA")
    restart_all(stage)
    stage.expect_balance("ann", 100)


@contextlib.contextmanager
def callers(stage: Stage, path: str, count: int) -> Iterator[None]:
    """Repeats a call in several threads, whatever the answers are."""
    is_over = threading.Event()

    def repeat() -> None:
        while not is_over.wait(0.2):
            with contextlib.suppress(urllib.error.HTTPError):
                stage.call(path, {})

    with ThreadPoolExecutor(count) as threads:
        running = [threads.submit(repeat) for _ in range(count)]
        try:
            yield
        finally:
            is_over.set()
    for caller in running:
        caller.result()


def overload_an_entity(stage: Stage) -> None:
    found(stage)
    with callers(stage, "ann/print-statement", 40):
        stage.follow("Find the entity")
    stage.follow("Check")


def get_work_stuck(stage: Stage) -> None:
    found(stage)
    for machine in FOUNDERS:
        stage.run(f"ssh {machine} touch mail-is-down")
    stage.call("ann/order-receipt", {})
    stage.call("bob/order-receipt", {})
    stage.follow("Find the cause")
    # casty tries again by itself, each time later. The page must come before the next attempt, to find something to retry.
    wait_until("the attempts are rare", lambda: len(re.findall(r" [5-9] failures", stage.run("casty stuck"))) == 2)
    for machine in FOUNDERS:
        stage.run(f"ssh {machine} rm mail-is-down")
    stage.follow("Retry")
    stage.call("bob/close", {})
    stage.call("ann/pay", {"to": "bob", "cents": 30})
    stage.follow("Discard")
    stage.expect_balance("bob", 50)
    stage.follow("Pause", 1)
    stage.call("ann/pay", {"to": "cy", "cents": 5})
    restart = "casty can-stop node-1 --wait 5m && ssh node-1 systemctl restart shop"
    stage.run(restart)
    stage.expect_balance("cy", 0)
    stage.follow("Pause", 3)
    wait_until("the post arrives", lambda: stage.call("cy/balance") == 5)


def repair_an_entity(stage: Stage) -> None:
    found(stage)
    stage.run("casty backup")
    stage.call("ann/deposit", {"cents": 900})
    stage.follow("Save the entity first")
    stage.follow("Change one field")
    stage.expect_balance("ann", 75)
    stage.follow("Replace the whole state")
    stage.expect_balance("ann", 1000)
    stage.follow("Put back the state of a backup")
    stage.expect_balance("ann", 100)
    stage.follow("Delete the entity")
    stage.expect_balance("ann", 0)
    stage.expect_balance("bob", 50)
    stage.follow("See who has changed an entity")


def turn_encryption_off(stage: Stage) -> None:
    stage.edit('# /etc/shop/shop.toml on node-1, node-2 and node-3\n-archive_keys_file = "/etc/shop/archive.keys"')


def archived_time(stage: Stage) -> str:
    """Waits until the cluster by itself has archived all writes so far, and returns a time that restores them."""

    def points() -> int:
        return sum("unfinished" not in file.name for file in stage.archive.glob("*/*/points/*"))

    # The cut of the next point may have begun already.
    wanted = points() + 2
    wait_until("the archive has two more points", lambda: points() >= wanted)
    return datetime.now(UTC).isoformat(timespec="milliseconds")


def set_up_the_archive(stage: Stage) -> None:
    turn_encryption_off(stage)
    stage.edit('# /etc/shop/shop.toml on node-1, node-2 and node-3\n-archive = "/mnt/archive/shop"')
    stage.run("rm -r /mnt/archive/shop archive.keys ../node-?/etc/shop/archive.keys")
    found(stage)
    stage.follow("Set up")
    stage.follow("Verify")

    unmounted = stage.archive.rename(stage.folder / "unmounted")
    stage.call("ann/deposit", {"cents": 1})
    stage.follow("If the archive is degraded", 1)
    wait_until("the metric of the alert is 1", lambda: gauge(stage, "node-2", "casty_archive_degraded") == 1)
    stage.call("ann/deposit", {"cents": 1})
    unmounted.rename(stage.archive)
    stage.follow("If the archive is degraded", 3)
    wait_until("the metric of the alert is 0", lambda: gauge(stage, "node-2", "casty_archive_degraded") == 0)
    if '"cents":102' not in stage.run("casty archive point && casty export account ann --at latest"):
        raise CheckError("the archive lacks the writes of its outage")

    damaged = max(stage.archive.glob("*/*/bases/*"))
    damaged.write_bytes(damaged.read_bytes()[:-1])
    stage.expect_failure("casty archive verify /mnt/archive/shop --keys-file archive.keys", damaged.name)
    wait_until("the metric of the alert is 1", lambda: gauge(stage, "node-2", "casty_archive_degraded") == 1)
    stage.follow("Start from a new base")
    stage.run(f"casty archive drop --before {stage.values['base']} --yes")
    stage.follow("Verify")


def lose_all_machines(stage: Stage) -> None:
    found(stage)
    stage.values["time"] = archived_time(stage)
    stage.call("ann/pay", {"to": "bob", "cents": 30})
    wait_until("Bob has the money", lambda: stage.call("bob/balance") == 80)
    archived_time(stage)
    stage.lose(*FOUNDERS)
    droppable = time.monotonic() + SECONDS_UNTIL_DROP
    # The new machines have new secrets.
    for file in ["secret", "archive.keys"]:
        secret = secrets.token_hex(32)
        for machine in FOUNDERS:
            (stage.folder / machine / "etc/shop" / file).write_text(secret)
    recover = "casty recover --into /var/lib/shop --keys-file /etc/shop/archive.keys --at latest /mnt/archive/shop"
    stage.expect_failure(f"ssh node-1 {recover}", "cannot decrypt")
    stage.follow("After the loss of all machines", 1, 2, 3)
    stage.follow("Restore", 4, 5, 6, page="back-up-and-restore")
    stage.follow("After the loss of all machines", 5)
    stage.follow("Reconcile and resume", page="back-up-and-restore")
    stage.follow("After the loss of all machines", 6)
    stage.expect_balance("ann", 70, "node-2")
    stage.expect_balance("bob", 80, "node-3")

    stage.call("cy/deposit", {"cents": 1})
    stage.follow("Go back to an earlier time")
    stage.follow("Restore", 5, 6, page="back-up-and-restore")
    stage.follow("After the loss of all machines", 5)
    stage.follow("Reconcile and resume", page="back-up-and-restore")
    stage.follow("After the loss of all machines", 6)
    stage.expect_balance("ann", 100, "node-2")
    stage.expect_balance("bob", 50, "node-3")
    wait_until("the old timeline can be dropped", lambda: time.monotonic() > droppable)
    stage.values["obsolete"] = stage.values["timeline"]
    stage.follow("Afterwards")
    if stage.values["timeline"] in stage.run("casty archive list"):
        raise CheckError("the archive still has the dropped timeline")
    stage.follow("Verify", page="set-up-the-archive")


@contextlib.contextmanager
def steady_deposits(stage: Stage, account: str) -> Iterator[None]:
    """Deposits into a new account all the time. Each call must succeed, and each cent must stay."""
    is_over = threading.Event()

    def repeat() -> int:
        cents = 0
        while cents == 0 or not is_over.wait(0.02):
            stage.call(f"{account}/deposit", {"cents": 1}, "node-2")
            cents += 1
        return cents

    with ThreadPoolExecutor(1) as threads:
        deposited = threads.submit(repeat)
        try:
            yield
        finally:
            is_over.set()
    stage.expect_balance(account, deposited.result())


def undo_a_bad_release(stage: Stage) -> None:
    def expect_balances(**balances: int) -> None:
        for account, cents in balances.items():
            stage.expect_balance(account, cents, "node-3")

    found(stage)
    stage.call("cy/deposit", {"cents": 20})
    stage.values["start"] = archived_time(stage)
    for machine in FOUNDERS:
        stage.run(f"ssh {machine} ln -sf /opt/shop/v2/shop /usr/local/bin/shop")
    restart_all(stage)
    # Version 2 has no fault, so the incident makes the wrong writes through it. Only the deposit of Cy is right.
    for account, cents in [("ann", 400), ("ann", 500), ("cy", 5), ("dan", 700)]:
        stage.call(f"{account}/deposit", {"cents": cents})
    stage.run("casty delete account bob --yes")
    stage.follow("Roll back", 1, page="deploy-and-roll-back")
    restart_all(stage)

    stage.follow("Find the entities", 1)
    with steady_deposits(stage, "eve"):
        stage.follow("Find the entities", 2, 3, 4)
        stage.follow("Put them back", 1)
        expect_balances(ann=1000, bob=0, cy=25, dan=700)
        stage.follow("Put them back", 2, 3)
        expect_balances(ann=100, bob=50, cy=25, dan=700)
        stage.follow("Undo the put-back")
        expect_balances(ann=1000, bob=0, cy=25, dan=700)


def expect_mirrored(stage: Stage, view: str, ids: str) -> None:
    mirrored = stage.run(f"psql reports -Atc 'select id from reports.{view} order by id'").split()
    if mirrored != ids.split():
        raise CheckError(f"the sink has {mirrored} instead of {ids}")


def register(stage: Stage, *customers: str) -> None:
    """Creates customers of the shop, and waits for the last write of each registration."""

    def is_active(customer: str) -> bool:
        profile = stage.call(f"{customer}/profile", of="customer")
        return isinstance(profile, dict) and profile["is_active"] is True

    for customer in customers:
        stage.call(f"{customer}/register", {"email": f"{customer}@example.org"}, of="customer")
    wait_until("the customers are active", lambda: all(map(is_active, customers)))


def wait_for_mirror_gauge(stage: Stage, name: str, value: int) -> None:
    metric = f"casty_mirror_{name}"
    wait_until(f"{metric} is {value}", lambda: sum(gauge(stage, machine, metric) for machine in FOUNDERS) == value)


def run_a_mirror(stage: Stage) -> None:
    for machine in FOUNDERS:
        program = stage.folder / machine / "usr/local/bin/shop"
        program.unlink()
        program.symlink_to(stage.programs / "shop")
    stage.start(*FOUNDERS)
    register(stage, "ann", "bob")
    stage.database.start()
    stage.follow("Set up", 1, 2)
    restart_all(stage)
    stage.follow("Set up", 4)
    stage.run("createuser --username postgres analyst")
    stage.follow("Admit an analyst")
    stage.run("psql reports --username analyst -c 'table reports.customer'")
    stage.follow("Index a column")
    stage.run("pg_dump reports --format custom --file early.dump")
    # This view stands for that of a program with other fields.
    stage.run("psql reports -c 'alter view reports.customer rename orders to purchases'")
    stage.follow("After a deploy")
    stage.run("psql reports -c 'select orders from reports.customer'")

    stage.database.kill()
    register(stage, "cy")
    stage.follow("The sink is down", 1)
    stage.expect_failure("casty mirror wait reports --timeout 3s", "has not caught up in time")
    log = stage.folder / "node-1/log"
    waits = log.read_text().count("mirror/wait")
    # The wait outlasts a restart of all nodes, after which its node first has no majority.
    with ThreadPoolExecutor(1) as threads:
        waiting = threads.submit(stage.follow, "The sink is down", 3)
        wait_until("the command waits", lambda: log.read_text().count("mirror/wait") > waits)
        stage.kill(*reversed(FOUNDERS))
        stage.run("ssh node-1 systemctl start --no-block shop")
        wait_until("it asks again", lambda: waiting.done() or log.read_text().count("mirror/wait") > waits + 3)
        stage.database.start()
        stage.start("node-2", "node-3")
    waiting.result()
    expect_mirrored(stage, "customer", "ann bob cy")
    stage.run("dropdb --force reports && createdb --username postgres --owner shop reports")
    stage.follow("The sink is down", 3)
    expect_mirrored(stage, "customer", "ann bob cy")

    stage.run("psql reports -c 'alter table reports.casty_entities add constraint short_ids check (length(id) < 9)'")
    register(stage, "bartholomew", "dan")
    stage.expect_failure("casty mirror wait reports", "lacks refused rows")
    expect_mirrored(stage, "customer", "ann bob cy dan")
    wait_for_mirror_gauge(stage, "refused_rows", 1)
    wait_for_mirror_gauge(stage, "degraded", 1)
    stage.follow("A row is refused")
    wait_for_mirror_gauge(stage, "degraded", 0)
    everybody = "ann bartholomew bob cy dan"
    expect_mirrored(stage, "customer", everybody)

    stage.run("pg_restore --dbname reports --clean --if-exists --single-transaction early.dump")
    stage.expect_failure("casty mirror wait reports", "has stopped")
    expect_mirrored(stage, "customer", "ann bob")
    stage.follow("The sink is restored")
    expect_mirrored(stage, "customer", everybody)

    stage.follow("Back up", 1, page="back-up-and-restore")
    register(stage, "eve")
    stage.run("casty mirror wait reports")
    stage.follow("Restore", 2, 3, 4, page="back-up-and-restore")
    for machine in FOUNDERS:
        stage.run(f"ssh {machine} systemctl start --no-block shop")
    stage.follow("The cluster is restored")
    expect_mirrored(stage, "customer", everybody)
    for entity_type in ["customer", "email", "order", "show", "theatre"]:
        stage.run(f"casty resume {entity_type}")
    stage.run("casty status --wait 2m")

    stage.follow("Retire", 1)
    register(stage, "fay")
    stage.follow("Retire", 2)
    restart_all(stage)
    expect_mirrored(stage, "customer", everybody)
    stage.follow("Retire", 3)


def erase_a_customer(stage: Stage) -> None:
    customer = "k7qz2xw9"
    nodes = {f"{machine} {place}" for machine in FOUNDERS for place in ["casty.redb", "casty.journal"]}
    backups = {"backups", "backup_dir"}

    def expect_timelines_with_customer(count: int) -> None:
        objects = [file for file in stage.archive.glob("*/*/*/*") if "unfinished" not in file.name]
        traces = [file for file in objects if customer.encode() in read_object(file)]
        if len({file.parents[1] for file in traces}) != count:
            raise CheckError(f"{count} timelines should have the customer, but these objects have: {traces}")

    turn_encryption_off(stage)
    found(stage)
    stage.call(f"{customer}/deposit", {"cents": 7})
    # A restore leaves a second timeline with the customer.
    stage.run("casty archive point")
    stage.lose(*FOUNDERS)
    droppable = time.monotonic() + SECONDS_UNTIL_DROP
    stage.run("ssh node-1 casty recover --into /var/lib/shop --node node-1 --at latest /mnt/archive/shop")
    stage.database.start()
    stage.follow("Set up", 1, 2, page="mirrors")
    stage.follow("Restore", 4, 5, page="back-up-and-restore")
    stage.run("casty status --wait 2m")
    before = archived_time(stage)
    export = f"casty export account {customer} --at {before}"
    stage.call(f"{customer}/deposit", {"cents": 1})

    stage.run("casty mirror wait reports")
    expect_mirrored(stage, "account", f"ann bob {customer}")
    # A repair brings the id into the audit record, and a reminder that fails brings it into a log.
    stage.run(f"""echo '{{"type":"account","id":"{customer}","version":1,"set":{{"cents":9}}}}' | casty import -""")
    stage.run("for node in node-1 node-2 node-3; do ssh $node touch mail-is-down; done")
    stage.call(f"{customer}/order-receipt", {})
    wait_until("a log has the customer", lambda: customer in stage.run("cat ../node-?/log"))
    stage.run("casty backup --into /mnt/backups/shop")
    if "reminder" not in stage.run(f"! casty erase account {customer} --dry-run"):
        raise CheckError("the dry run has not found the reminder")
    stage.expect_balance(customer, 9)
    # Later frames overwrite the beginning of a journal.
    for _ in range(100):
        stage.call(f"{customer}/deposit", {"cents": 1})
    expect_places(stage, customer, nodes | backups | {"archive", "audit record", "sink", "log"})
    # The sink misses the delete, so the cluster keeps the id until the page has waited for the mirror.
    stage.database.kill()
    stage.follow("Delete the customer", 1)
    stage.database.start()
    stage.follow("Delete the customer", 2, 3)
    expect_places(stage, customer, nodes | backups | {"archive", "log"})
    stage.follow("Erase it from the nodes")
    expect_places(stage, customer, backups | {"archive", "log"})
    stage.follow("Erase it from the archive", 1)
    expect_timelines_with_customer(2)
    if '"cents":7' not in stage.run(export):
        raise CheckError("the earlier point lacks the customer")
    stage.follow("Erase it from the archive", 2)
    expect_timelines_with_customer(1)
    wait_until("the old timeline can be dropped", lambda: time.monotonic() > droppable)
    stage.follow("Erase old timelines")
    expect_timelines_with_customer(0)
    stage.follow("Erase it from the backups")
    expect_places(stage, customer, {"log"})
    stage.follow("Erase it from the logs")
    # Neither another check, nor a crash, nor the files of an orderly stop bring the id back.
    stage.follow("Delete the customer", 3)
    stage.run("ssh node-1 systemctl stop shop")
    stage.kill("node-2", "node-3")
    stage.start(*FOUNDERS)
    expect_places(stage, customer, set())
    stage.expect_balance("bob", 50)
    stage.expect_failure(export, "the first point that can be restored")
    stage.run("casty archive verify /mnt/archive/shop")
    if '"cents":100' not in stage.run("casty export account ann --at latest"):
        raise CheckError("the archive has lost another customer")


# Each incident has its own cluster. The slowest pages are first, because several run at a time.
INCIDENTS: dict[str, list[Callable[[Stage], None]]] = {
    "mirrors": [run_a_mirror],
    "hot-entity": [overload_an_entity],
    "set-up-the-archive": [set_up_the_archive],
    "nodes": [change_nodes],
    "lost-majority": [lose_a_majority, lose_all_nodes_but_a_folder],
    "secrets-and-certificates": [rotate_the_secret, rotate_certificates],
    "deploy-and-roll-back": [deploy_and_roll_back, deploy_a_bad_release, retire_a_state_machine],
    "stuck-work": [get_work_stuck],
    "restore-to-a-time": [lose_all_machines],
    "undo-a-bad-release": [undo_a_bad_release],
    "erase-a-customer": [erase_a_customer],
    "back-up-and-restore": [back_up_and_restore],
    "full-disk": [fill_a_disk],
    "repair-one-entity": [repair_an_entity],
}
