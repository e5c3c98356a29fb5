"""The job that the tests put under a recipe's lock. It talks to the test through files in the current directory."""

import os
import time
from contextlib import contextmanager


def record(event):
    with open("journal", "a") as journal:
        journal.write(event + "\n")


@contextmanager
def recorded():
    record("start")
    try:
        yield
    finally:
        record("end")


def block():
    """Return once the test allows it."""
    time.sleep(0.005)
    while os.path.exists("blocked"):
        time.sleep(0.01)


def run(*_):
    with recorded():
        block()
