"""Tests how the launcher handles failures, which a passing check never shows."""

import io
import signal
import tempfile
import unittest
from contextlib import redirect_stderr
from pathlib import Path
from unittest.mock import Mock

from launcher import Process, wait_until


class Failures(unittest.TestCase):
    def test_an_exception_kills_the_process_and_shows_its_log(self) -> None:
        log = Path(self.enterContext(tempfile.TemporaryDirectory()), "log")
        printed = self.enterContext(redirect_stderr(io.StringIO()))
        with self.assertRaises(KeyError), Process(["sh", "-c", "echo started; exec cat"], log) as process:
            wait_until("it has started", lambda: "started" in log.read_text())
            raise KeyError

        self.assertEqual(process.returncode, -signal.SIGKILL)
        self.assertIn("started", printed.getvalue())

    def test_a_timeout_names_the_condition(self) -> None:
        with self.assertRaisesRegex(TimeoutError, "until the node is ready"):
            wait_until("the node is ready", lambda: False, seconds=0)

    def test_an_exception_in_a_condition_is_not_retried(self) -> None:
        with self.assertRaises(TimeoutError):
            wait_until("the node is ready", Mock(side_effect=[TimeoutError, True]))
