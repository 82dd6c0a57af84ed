"""Runs parts of the bench. The tables go to the standard output, and the progress to the standard error."""

import signal

import network
import replicated
import store
import workflows
import zones
from options import parse

MEASUREMENTS = {
    "workflows": workflows.report,
    "writes": replicated.report_writes,
    "lookups": replicated.report_lookups,
    "zones": zones.report_calls,
    "slowest": zones.report_slowest,
    "store": store.report,
}
PARTS = {**MEASUREMENTS, "fill": store.fill}


def main() -> None:
    options = parse(PARTS)
    network.isolate()
    if not network.is_isolated():
        print("All peers are left out, because no network namespace with only loopback can be made.\n")
    # An exception stops the servers and removes their folders.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for part in options.parts or MEASUREMENTS:
        PARTS[part](options)


if __name__ == "__main__":
    main()
