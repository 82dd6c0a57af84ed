"""Runs PostgreSQL, as a peer and as the database of other peers. README.md has the reasons for the settings."""

import os
import shutil
import signal
from pathlib import Path

from launcher import free_port

from system import CONDA, TARGETS, System, once_started

NOBODY = 65_534
# As in `src/round.rs`.
ORDERS_EACH = 20

SETTINGS = """
max_connections = 300
shared_buffers = 1GB
max_wal_size = 8GB
checkpoint_timeout = 30min
"""

TABLES = f"""
CREATE TABLE accounts (id int PRIMARY KEY, cents bigint NOT NULL) WITH (fillfactor = 50);
INSERT INTO accounts SELECT generate_series(0, {TARGETS - 1}), 0;
CREATE TABLE orders (id int PRIMARY KEY, customer int NOT NULL);
INSERT INTO orders SELECT id, id % {TARGETS} FROM generate_series(0, {TARGETS * ORDERS_EACH - 1}) id;
CREATE INDEX ON orders (customer, id)
"""


class Database:
    """A primary with the tables of the bench. If it has standbys, one of them syncs each commit."""

    def __init__(self, system: System, standbys: int = 0) -> None:
        self._system = system
        self._folder = system.folder / "postgres"
        self._folder.mkdir(mode=0o700)
        self._user = None
        if os.geteuid() == 0:
            # The server refuses to run as root.
            self._user = NOBODY
            os.chown(self._folder, NOBODY, NOBODY)
        self.port = free_port()
        self.socket_url = f"postgresql://bench@localhost:{self.port}/postgres?host={self._folder}"
        self.address = f"{system.site.host}:{self.port}"
        self._tcp_url = f"postgresql://bench@{self.address}/postgres"

        self._start_primary(is_replicated=standbys > 0)
        for number in range(standbys):
            data = self._folder / f"standby-{number}"
            self._tool("pg_basebackup", "-d", self._tcp_url, "--write-recovery-conf", "--checkpoint=fast", "-D", data)
            self._serve(data, free_port())
        synchronous = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
        once_started(lambda: self._sql(f"DO $$ BEGIN ASSERT ({synchronous}) = {standbys}; END $$"))
        self._sql(TABLES)
        # After a vacuum, a look-up reads only the index.
        self._sql("VACUUM ANALYZE")

    def _start_primary(self, *, is_replicated: bool) -> None:
        data = self._folder / "primary"
        self._tool("initdb", "--username=bench", "--auth=trust", "--encoding=UTF8", "--locale=C", data)
        with (data / "postgresql.conf").open("a") as file:
            file.write(SETTINGS)
            file.write(f"listen_addresses = '{self._system.site.listen_host}'\n")
            if is_replicated:
                file.write("synchronous_standby_names = 'ANY 1 (*)'\n")
        if self._system.site.certificates:
            self._require_tls(data, self._system.site.certificates)
        self._serve(data, self.port)
        once_started(lambda: self._sql("SELECT 1"))

    def _require_tls(self, data: Path, certificates: Path) -> None:
        for source, name in [("server.pem", "server.crt"), ("server.key", "server.key")]:
            shutil.copy(certificates / source, data / name)
            if self._user:
                os.chown(data / name, self._user, self._user)
        with (data / "postgresql.conf").open("a") as file:
            file.write("ssl = on\n")
        (data / "pg_hba.conf").write_text(f"hostssl all,replication bench {self._system.site.host}/32 trust\n")

    def _serve(self, data: Path, port: int) -> None:
        command = [*self._system.site.prefix(), CONDA / "postgres", "-D", data, "-p", port, "-k", self._folder]
        # After this signal, the server stops its children too.
        self._system.spawn(command, user=self._user, stop=signal.SIGQUIT)

    def _sql(self, text: str) -> None:
        self._tool("psql", "--command", text, self._tcp_url)

    def _tool(self, name: str, *arguments: object) -> None:
        self._system.execute([CONDA / name, *arguments], user=self._user)
