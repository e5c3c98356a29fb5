"""Turns the manual's recipes into an application, runs it in real servers, and makes the cluster fail."""

import http.client
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import closing, contextmanager, suppress
from itertools import accumulate
from pathlib import Path

from conftest import BINARY, PROJECT, ROOT, reserved_ports, start_node, until

README = PROJECT / "README.md"
FRAMEWORKS = PROJECT / "frameworks.md"
MANUAL = README.read_text() + FRAMEWORKS.read_text() + (PROJECT / "reference.md").read_text()
UVICORN = "{python} -m uvicorn --fd {fd}"
GUNICORN = "{python} -m gunicorn --bind fd://{fd}"


class Project:
    """A directory with work.py and each block of the manual that starts with the name of a file."""

    def __init__(self, directory, cluster):
        self.directory = directory / "project"
        self.directory.mkdir()
        self.env = {**cluster.environment(), "PATH": f"{BINARY.parent}:{os.environ['PATH']}"}
        self.python = sys.executable
        shutil.copy(Path(__file__).with_name("work.py"), self.directory)
        for text, name in re.findall(r"```\w+\n(# (\w+\.\w+).*?)```", MANUAL, re.DOTALL):
            self.write(name, text)

    def use_packages(self, pins):
        """Run in an environment with the packages of a file in this directory."""
        command = [ROOT / ".ci/venv", Path(__file__).with_name(pins)]
        self.python = subprocess.check_output(command, env={**os.environ, "PYTHON": sys.executable}, text=True).strip()

    def read(self, name):
        path = self.directory / name
        return path.read_text() if path.exists() else ""

    def write(self, name, text):
        (self.directory / name).write_text(text)

    def replace(self, name, old, new):
        assert old in self.read(name), f"the manual's {name} has no {old!r}"
        self.write(name, self.read(name).replace(old, new))

    def insert(self, name, statement, *, before):
        """Put a statement, which may use the module work, where a recipe stands for the user's own code."""
        self.replace(name, before, f"import work; {statement}; {before}")

    @contextmanager
    def blocked(self):
        """Keep each job that starts from ending."""
        self.write("blocked", "")
        try:
            yield
        finally:
            (self.directory / "blocked").unlink()

    def events(self):
        return self.read("journal").split()

    def await_job(self):
        until(lambda: "start" in self.events(), 120)

    def await_log(self, text):
        until(lambda: text in self.read("log"), 120)

    def assert_jobs(self, count):
        """Assert that this many jobs have run to their end, one at a time."""
        events = self.events()
        running = accumulate({"start": 1, "end": -1}.get(event, 0) for event in events)
        assert max(running, default=0) <= 1, "jobs overlapped"
        assert events.count("start") == events.count("end") == count

    def run(self, *args):
        """Run Python, and return its output and errors."""
        done = subprocess.run([self.python, *args], cwd=self.directory, env=self.env, text=True, timeout=300,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert done.returncode == 0, done.stdout
        return done.stdout

    @contextmanager
    def started(self, command, fd=None):
        """Run a command, whose output goes to the file log."""
        words = [word.format(python=self.python, fd=fd) for word in command.split()]
        with (self.directory / "log").open("a") as log:
            process = subprocess.Popen(words, cwd=self.directory, env=self.env, stdin=subprocess.DEVNULL, stdout=log,
                                       stderr=log, pass_fds=[fd] if fd else [], start_new_session=True)
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            print(self.read("log"))

    @contextmanager
    def serving(self, command):
        """Run a web server on a socket that is already listening."""
        with socket.create_server(("127.0.0.1", 0)) as listener, self.started(command, listener.fileno()) as process:
            server = Server(process, listener.getsockname()[1])
            listener.close()  # so that requests fail at once if the server exits
            yield server


class Server:
    def __init__(self, process, port):
        self.process = process
        self.port = port

    def send(self, request):
        """Send a request, such as "GET /", and return its connection. To close that is to leave."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)
        connection.request(*request.split())
        return connection

    def fetch(self, request):
        return answer(self.send(request))


def answer(connection):
    """Return the body of a successful response, or else its status."""
    with closing(connection), connection.getresponse() as response:
        return response.read().decode() if response.status == 200 else str(response.status)


@contextmanager
def broker(project):
    """Run Redis for the project's Celery application."""
    with reserved_ports(1) as port, project.started(f"redis-server --bind 127.0.0.1 --port {port}"):
        project.env["CELERY_BROKER_URL"] = f"redis://127.0.0.1:{port}"
        project.await_log("Ready to accept connections")
        yield


def await_release(client, key):
    """Wait until the key is free. The application must be running, so that it would renew a grant that it forgot."""
    until(lambda: not client.holders(key))


@contextmanager
def frozen_leader(cluster):
    command = [BINARY, "dev", "stop", f"n{cluster.leader() + 1}", *cluster.flags, "--signal"]
    subprocess.run([*command, "STOP"], check=True, timeout=60)
    try:
        yield
    finally:
        subprocess.run([*command, "CONT"], check=True, timeout=60)


def pause(cluster, length):
    """Pause grants for a duration, or end the pause with "end"."""
    subprocess.run([BINARY, "pause", length], env=cluster.environment(), check=True, timeout=60)


@contextmanager
def paused_node(directory, seconds=86400):
    """Start a node that grants nothing for that long."""
    with start_node(directory) as node:
        pause(node, f"{seconds}s")
        yield node
