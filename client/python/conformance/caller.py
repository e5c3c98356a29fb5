"""Increments a fenced counter, or measures the lock+unlock rate. See client/conformance/README.md."""

import itertools
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "src"))

import holdfast  # noqa: E402


def count(client: holdfast.Client, key: str) -> None:
    while True:
        try:
            with client.lock(key, wait=30, lease=3) as lock:
                if (value := input(f"read {lock.token}\n")) != "stale":
                    input(f"write {lock.token} {int(value) + 1}\n")
        except holdfast.Error as error:
            print(error, file=sys.stderr)
        except (EOFError, BrokenPipeError):
            return


def fresh(client: holdfast.Client, prefix: str) -> None:
    for i in itertools.count():
        with client.lock(f"{prefix}{i}") as lock:
            print(lock.token, flush=True)
        time.sleep(0.005)


def pair(client: holdfast.Client, key: str, number: int) -> None:
    with client.lock(key):
        pass


def function(client: holdfast.Client, key: str, number: int) -> None:
    client.lock(f"{key}/{number}")(lambda: None)()


def once(client: holdfast.Client, key: str, number: int) -> None:
    if not client.once(f"{key}/{number}", 1, lambda _: None):
        raise RuntimeError(f"once skipped the new key {key}/{number}")


def skip(client: holdfast.Client, key: str, number: int) -> None:
    result = client.once(key, 600, lambda _: None)
    if result.ran != (number == 0):
        raise RuntimeError(f"call {number} of once on {key} returned {result}")


FORMS = {"function": function, "once": once, "skip": skip}


def bench(client: holdfast.Client, callers: int, seconds: float,
          call: Callable[[holdfast.Client, str, int], None]) -> None:
    start = time.monotonic() + 1

    def run(caller: int) -> int:
        key, pairs = f"bench/python/{os.getpid()}/{caller}", 0
        for number in itertools.count():
            call(client, key, number)
            if (now := time.monotonic()) >= start + seconds:
                break
            pairs += now >= start
        return pairs

    with ThreadPoolExecutor(callers) as pool:
        print(sum(pool.map(run, range(callers))) / seconds)


match sys.argv[1:]:
    case ["count", endpoints, name]:
        count(holdfast.Client(endpoints), name)
    case ["fresh", endpoints, name]:
        fresh(holdfast.Client(endpoints), name)
    case ["bench", endpoints, threads, duration]:
        bench(holdfast.Client(endpoints), int(threads), float(duration), pair)
    case ["bench", endpoints, threads, duration, form] if form in FORMS:
        bench(holdfast.Client(endpoints), int(threads), float(duration), FORMS[form])
    case _:
        sys.exit("usage: caller count ENDPOINTS KEY | caller fresh ENDPOINTS PREFIX | "
                 "caller bench ENDPOINTS CALLERS SECONDS [function|once|skip]")
