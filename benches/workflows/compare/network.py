"""Keeps the peers in a network that has only loopback, because Restate looks for a newer release at each start."""

import itertools
import os
import socket
import subprocess
import sys

# Below the ports that Linux gives to outgoing connections, which could take one before its server has started.
_ports = itertools.count(23_500)


class NotIsolatedError(Exception):
    """A peer was about to start in a network with a way out."""


def is_isolated() -> bool:
    """Returns whether loopback is the only interface in the network namespace of this process."""
    return [name for _, name in socket.if_nameindex()] == ["lo"]


def require_isolation(program: str) -> None:
    if not is_isolated():
        raise NotIsolatedError(f"cannot run {program}: the network has other interfaces than loopback")


def isolate() -> None:
    """Starts this program again in a new namespace. Returns if it is isolated already, or if it cannot be."""
    if is_isolated():
        return
    command = ["unshare", "--net"]
    if os.geteuid() != 0:
        # The user keeps their id, because PostgreSQL refuses to run as root.
        command += ["--map-current-user", "--keep-caps"]
    command += ["sh", "-c", 'PATH="$PATH:/usr/sbin" ip link set lo up && exec "$@"', "sh", sys.executable, "-B"]
    try:
        # Some kernels put tunnel devices into each new namespace, so a trial checks the result.
        subprocess.run([*command, __file__], check=True)
    except (OSError, subprocess.CalledProcessError):
        return
    os.execvp(command[0], [*command, *sys.argv])


def free_port() -> int:
    """Returns a port that is free on loopback, and was not returned before."""
    while True:
        port = next(_ports)
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        return port


if __name__ == "__main__":
    sys.exit(0 if is_isolated() else 1)
