"""Runs three members of etcd with TLS. README.md has the reasons for the settings."""

from pathlib import Path

from launcher import free_port

from system import System, once_started


class Etcd(System):
    def start(self, server: str, program: Path) -> None:
        certificates = self.site.certificates
        assert certificates
        tls = [
            f"--cert-file={certificates}/server.pem",
            f"--key-file={certificates}/server.key",
            f"--peer-cert-file={certificates}/server.pem",
            f"--peer-key-file={certificates}/server.key",
            f"--peer-trusted-ca-file={certificates}/ca.pem",
        ]

        listens, reached = f"https://{self.site.listen_host}", f"https://{self.site.host}"
        members = [(free_port(), free_port()) for _ in range(3)]
        cluster = ",".join(f"{peer_port}={reached}:{peer_port}" for _, peer_port in members)
        for client_port, peer_port in members:
            options = [
                f"--name={peer_port}",
                f"--initial-cluster={cluster}",
                f"--listen-client-urls={listens}:{client_port}",
                f"--advertise-client-urls={reached}:{client_port}",
                f"--listen-client-http-urls={listens}:{free_port()}",
                f"--listen-peer-urls={listens}:{peer_port}",
                f"--initial-advertise-peer-urls={reached}:{peer_port}",
                "--enable-grpc-gateway=false",
                "--log-level=warn",
            ]
            self.spawn([*self.site.prefix(), server, *options, *tls])

        addresses = ",".join(f"{self.site.host}:{client_port}" for client_port, _ in members)
        once_started(lambda: self.start_callers([program, "etcd", addresses]))
