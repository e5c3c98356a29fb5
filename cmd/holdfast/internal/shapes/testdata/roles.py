"""Stand-ins for the programs in a job. The name under which this file runs selects the role.

They share the directory $TRIAL with the test:

    log     one line for each event
    work    whatever needs the key holds a shared flock on it
    master  the PID of the process that a crash kills
    end     the test writes the exit code with which the master ends by itself
    finish  the test creates it to let the running tasks finish

A role that gets a second stop signal writes the time to the file second-signal.
"""

import fcntl
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

TRIAL = Path(os.environ["TRIAL"])
STOPS = (signal.SIGTERM, signal.SIGINT)


def log(event):
    with open(TRIAL / "log", "a") as file:
        print(event, os.getpid(), file=file)


def wait_until(condition):
    while not condition():
        if not TRIAL.exists():  # the test is over
            os._exit(1)
        time.sleep(0.03)


def need_key():
    fcntl.flock(os.open(TRIAL / "work", os.O_RDONLY), fcntl.LOCK_SH)


def become_master():
    (TRIAL / "master").write_text(str(os.getpid()))


def end_code():
    try:
        return int((TRIAL / "end").read_text())
    except (FileNotFoundError, ValueError):
        return None


def work(name):
    """Does a piece of work, which lasts until the test lets it finish."""
    need_key()
    log(f"began-{name}")
    wait_until((TRIAL / "finish").exists)
    log(f"finished-{name}")


def catch_stops():
    """Returns a list that gets the first stop signal. A second one aborts the program."""
    stops = []

    def handle(number, _):
        if stops:
            (TRIAL / "second-signal").write_text(str(time.time_ns()))
            os._exit(1)
        stops.append(number)

    for number in STOPS:
        signal.signal(number, handle)
    return stops


def main():
    """The main step of a script. It dies at a signal."""
    need_key()
    become_master()
    log("began-main")
    wait_until(lambda: end_code() is not None)
    return end_code()


def step():
    """Another step. It dies at a signal."""
    work("step")


def endless():
    """A step that only a signal ends."""
    need_key()
    log("began-endless")
    wait_until(lambda: False)


def stubborn():
    """A step that only SIGKILL ends."""
    for number in STOPS:
        signal.signal(number, signal.SIG_IGN)
    endless()


def cleanup():
    """The command of a trap, which must not be interrupted."""
    work("task")


def later():
    """A step that must not start after a stop."""
    log("next-step")


def server():
    """Finishes its task at the first stop signal."""
    stops = catch_stops()
    need_key()
    become_master()
    log("began-task")
    wait_until(lambda: stops or end_code() is not None)
    if not end_code():
        wait_until((TRIAL / "finish").exists)
        log("finished-task")
    return end_code()


def pool(place="here"):
    """Lets its worker finish at the first stop signal. The worker dies at SIGTERM, and outlives a failure."""
    worker = os.fork()
    if worker == 0:
        {"here": lambda: None, "group": os.setpgrp, "session": os.setsid}[place]()
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        return work("task")

    stops = catch_stops()
    become_master()
    log("began-master")
    wait_until(lambda: stops or end_code() is not None)
    if not end_code():
        os.waitpid(worker, 0)
    return end_code()


def launch(kind, *command):
    """Runs a command. At SIGTERM, it "forwards" the signal as uv does, "exits" as yarn 1 does, or "sleeps" on.

    One that "schedules" sleeps on too, and gives the command a process group of its own, as supercronic does.
    """
    child = subprocess.Popen(command, preexec_fn=os.setpgrp if kind == "schedules" else None)
    on_term = {
        "forwards": lambda *_: child.terminate(),
        "exits": lambda *_: os._exit(1),
        "sleeps": lambda *_: None,
        "schedules": lambda *_: None,
    }[kind]
    signal.signal(signal.SIGTERM, on_term)
    signal.signal(signal.SIGINT, on_term if kind == "exits" else lambda *_: None)
    code = child.wait()
    return code if code >= 0 else 128 - code


def service(how="foreground"):
    """Must outlive the job. A "forking" one makes itself a daemon."""
    if how == "forking":
        if os.fork():
            return 0
        os.setsid()
    log("began-service")
    wait_until(lambda: False)


def reader():
    """Must outlive the job, and logs for a service."""
    log("began-service")
    sys.stdin.read()


if __name__ == "__main__":
    if signal.getsignal(signal.SIGINT) == signal.default_int_handler:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    os._exit(globals()[Path(sys.argv[0]).name](*sys.argv[1:]) or 0)
