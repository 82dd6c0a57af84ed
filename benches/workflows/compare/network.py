"""Keeps the peers in a network that has only loopback, because Restate looks for a newer release at each start."""

import os
import socket
import subprocess
import sys

import link


class NotIsolatedError(Exception):
    """A peer was about to start in a network with a way out."""


def is_isolated() -> bool:
    """Returns whether this network namespace has only loopback, and the bench's link, which leads back into it."""
    return [name for _, name in socket.if_nameindex() if name != link.DEVICE] == ["lo"]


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


if __name__ == "__main__":
    sys.exit(0 if is_isolated() else 1)
