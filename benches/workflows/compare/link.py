"""A network with a delay, for kernels with and without netem. Run it as a program, with the round trip in ms.

A TUN device takes each packet to `FAR`, and returns it half a round trip later with its two addresses swapped. So a
connection to a port at `FAR` reaches the server that listens on this port at `NEAR`.
"""

import contextlib
import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque

DEVICE = "casty-link"
# These addresses are reserved for benchmarks (RFC 2544).
NEAR = "198.18.0.1"
FAR = "198.18.0.2"

# From `linux/if_tun.h`.
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000

# The size of the jumbo frames that clouds use between zones.
PACKET_BYTES = 9000


def open_device() -> int:
    """Creates the device, which exists until this process ends."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    environment = {"PATH": f"{os.defpath}:/usr/sbin"}
    for command in [
        f"address add {NEAR} peer {FAR} dev {DEVICE}",
        f"link set {DEVICE} mtu {PACKET_BYTES} txqueuelen 10000 up",
    ]:
        subprocess.run(["ip", *command.split()], check=True, env=environment)
    return device


def reflected(packet: bytes) -> bytes:
    """Swaps the addresses of an IPv4 packet. Its checksums are sums, so they stay valid."""
    return packet[:12] + packet[16:20] + packet[12:16] + packet[20:]


def forward(device: int, delay: float) -> None:
    under_way: deque[tuple[float, bytes]] = deque()
    while True:
        while under_way and under_way[0][0] <= time.monotonic():
            os.write(device, under_way.popleft()[1])

        timeout = max(under_way[0][0] - time.monotonic(), 0) if under_way else None
        if select.select([device], [], [], timeout)[0]:
            packet = os.read(device, PACKET_BYTES)
            # The kernel also looks for routers with IPv6.
            if packet[0] >> 4 == 4:
                under_way.append((time.monotonic() + delay, reflected(packet)))


def main() -> None:
    device = open_device()
    # A real network does not wait for the cores of the servers. Only root may ask for that.
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    print("{}", flush=True)
    forward(device, float(sys.argv[1]) / 2e3)


if __name__ == "__main__":
    main()
