"""Tests the guards of the bench. `touch` stands for a peer."""

import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

from cgroup import MemoryLimit
from network import NotIsolatedError
from system import System


class Guards(unittest.TestCase):
    def test_a_peer_does_not_start_beside_another_interface(self) -> None:
        with System("peer") as peer, patch("socket.if_nameindex", return_value=[(1, "lo"), (2, "eth0")]):
            with self.assertRaises(NotIsolatedError):
                peer.execute(["touch", "started"])
            self.assertFalse((peer.folder / "started").exists())

    def test_a_peer_starts_with_only_loopback(self) -> None:
        with System("peer") as peer, patch("socket.if_nameindex", return_value=[(1, "lo")]):
            peer.execute(["touch", "started"])
            self.assertTrue((peer.folder / "started").exists())

    def test_an_ordinary_folder_is_no_cgroup(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            with self.assertRaises(OSError):
                MemoryLimit(Path(folder), 1_000_000)
            self.assertEqual(list(Path(folder).iterdir()), [])
