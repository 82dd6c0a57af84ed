"""Drives rust-analyzer as an editor does. In a text, `$0` is the cursor."""

import json
import os
import queue
import subprocess
import threading
from typing import Any

from project import Project

# The codes with which the server asks for a request again.
OUTDATED = (-32801, -32802)
PATIENCE_SECONDS = 900


class Editor:
    """An editor with the main file of a project."""

    def __init__(self, project: Project, program: str, std: str) -> None:
        self.document = {"uri": project.main.as_uri()}
        self.text = project.main.read_text()
        self.number = 0
        self.is_ready = False
        self.inbox: queue.Queue[Any] = queue.Queue()
        self.server = subprocess.Popen([program], cwd=project.folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        threading.Thread(target=self.read, daemon=True).start()
        scripts = {"useRustcWrapper": False, "overrideCommand": ["cargo", "check", "--quiet", "--message-format=json"]}
        options = {
            "checkOnSave": False,
            "cachePriming": {"enable": False},
            "numThreads": 1,
            "cargo": {"allTargets": False, "buildScripts": scripts, "sysrootSrc": std},
            "completion": {"autoimport": {"enable": False}},
        }
        capabilities = {
            "experimental": {"serverStatusNotification": True},
            "workspace": {"didChangeWatchedFiles": {"dynamicRegistration": True}},
            "textDocument": {"diagnostic": {}, "hover": {"contentFormat": ["markdown"]}},
        }
        start = {"processId": os.getpid(), "rootUri": project.folder.as_uri()}
        self.ask("initialize", {**start, "capabilities": capabilities, "initializationOptions": options})
        self.send(method="initialized", params={})
        while not self.is_ready:
            self.take()
        opened = {**self.document, "languageId": "rust", "version": 0, "text": self.text}
        self.send(method="textDocument/didOpen", params={"textDocument": opened})

    def read(self) -> None:
        """Puts each message of the server into the inbox, and `None` at its end."""
        assert self.server.stdout
        while line := self.server.stdout.readline():
            if line.startswith(b"Content-Length"):
                self.server.stdout.readline()
                self.inbox.put(json.loads(self.server.stdout.read(int(line.split(b":")[1]))))
        self.inbox.put(None)

    def send(self, **message: object) -> None:
        """Sends a message."""
        assert self.server.stdin
        body = json.dumps({"jsonrpc": "2.0", **message}).encode()
        self.server.stdin.write(b"Content-Length: %d\r\n\r\n" % len(body) + body)
        self.server.stdin.flush()

    def take(self) -> dict[str, Any]:
        """Returns the next message, and answers it if it is a request."""
        message: dict[str, Any] | None = self.inbox.get(timeout=PATIENCE_SECONDS)
        if message is None:
            raise RuntimeError("rust-analyzer has stopped")
        if message.get("method") == "experimental/serverStatus":
            self.is_ready = message["params"]["quiescent"]
        elif "method" in message and "id" in message:
            self.send(id=message["id"], result=None)
        return message

    def ask(self, method: str, params: dict[str, Any]) -> dict[str, Any]:
        """Returns the reply to a request."""
        while True:
            self.number += 1
            self.send(id=self.number, method=method, params=params)
            reply = self.take()
            while reply.get("id") != self.number or "method" in reply:
                reply = self.take()
            if reply.get("error", {}).get("code") not in OUTDATED:
                assert "error" not in reply, reply["error"]
                return reply

    def show(self, text: str) -> dict[str, Any]:
        """Replaces the text of the file, and returns the place of the cursor."""
        self.text = text.replace("$0", "")
        self.number += 1
        change = {"textDocument": {**self.document, "version": self.number}, "contentChanges": [{"text": self.text}]}
        self.send(method="textDocument/didChange", params=change)
        lines = text.split("$0")[0].split("\n")
        return {"textDocument": self.document, "position": {"line": len(lines) - 1, "character": len(lines[-1])}}

    def complete(self, text: str) -> list[str]:
        """Returns the completions."""
        found = self.ask("textDocument/completion", self.show(text))["result"] or {}
        return [item.get("filterText", item["label"]) for item in found.get("items", [])]

    def errors(self, text: str) -> list[tuple[str, str]]:
        """Returns the line and the message of each error and warning."""
        found = self.ask("textDocument/diagnostic", self.show(text))["result"]
        return [(self.line(item), item["message"]) for item in found["items"] if item["severity"] <= 2]

    def definition(self, text: str) -> list[str]:
        """Returns the lines of the definitions, or the addresses of other files."""
        found = self.ask("textDocument/definition", self.show(text))["result"] or []
        return [self.line(to) if to["uri"] == self.document["uri"] else to["uri"] for to in found]

    def line(self, place: dict[str, Any]) -> str:
        """Returns the line in which a place begins."""
        return self.text.split("\n")[int(place["range"]["start"]["line"])]

    def hover(self, text: str) -> str:
        """Returns the text of the hover."""
        found = self.ask("textDocument/hover", self.show(text))["result"]
        return str(found["contents"]["value"]) if found else ""

    def rename(self, text: str, name: str) -> str:
        """Returns the text after a rename."""
        found = self.ask("textDocument/rename", {**self.show(text), "newName": name})["result"]
        lines = self.text.split("\n")
        changes = found.get("changes", {}).get(self.document["uri"], [])
        changes += [change for document in found.get("documentChanges", []) for change in document["edits"]]
        for change in sorted(changes, key=lambda it: -it["range"]["start"]["character"]):
            start = change["range"]["start"]
            line = lines[start["line"]]
            lines[start["line"]] = (
                line[: start["character"]] + change["newText"] + line[change["range"]["end"]["character"] :]
            )
        return "\n".join(lines)

    def close(self) -> None:
        """Stops the server."""
        self.server.kill()
        self.server.wait()
