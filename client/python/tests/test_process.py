"""Fork, KeyboardInterrupt and interpreter exit, each in a process of its own."""

import signal

import pytest
from conftest import Cluster, finish, until

from holdfast import Client


def test_child_neither_shares_the_connection_nor_releases(cluster: Cluster, key: str) -> None:
    finish(cluster.python("""
key, parent = sys.argv[1], os.getpid()

def churn():  # the forks happen while other threads are inside the client
    while True:
        with client.lock(key + "/busy", shared=True):
            pass

for _ in range(3):
    threading.Thread(target=churn, daemon=True).start()
with client.lock(key) as lock:
    for _ in range(10):
        if os.fork() == 0:
            assert not lock.held and lock.lost.wait()
            with client.lock(key + "/child"):
                assert client.holders(key + "/child")[0].label.endswith(f"/{os.getpid()}")
            break  # leaves the parent's block, and exits normally
        assert os.wait()[1] == 0
        assert [h.token for h in client.holders(key)] == [lock.token]
        lock.renew()
threading.excepthook = lambda _: None  # the churning threads get Closed at exit
""", key))


def test_child_does_not_keep_a_dead_parent_in_the_queue(cluster: Cluster, client: Client, key: str) -> None:
    with client.lock(key), cluster.python("""
threading.Thread(target=client.acquire, args=(sys.argv[1],), kwargs={"wait": 200}, daemon=True).start()
while not client.holders(sys.argv[1]).waiters:
    time.sleep(0.01)
if os.fork() == 0:
    sys.stdin.read()
os._exit(0)
""", key) as parent:
        assert parent.wait(60) == 0
        until(lambda: not client.holders(key).waiters)


def test_ctrl_c_leaves_neither_waiter_nor_holder(cluster: Cluster, client: Client, key: str) -> None:
    with client.lock(key + "/taken"), cluster.python("""
import signal
signal.signal(signal.SIGINT, signal.default_int_handler)
with client.lock(sys.argv[1], lease=200), client.lock(sys.argv[1] + "/taken", wait=200):
    pass
""", key) as process:
        until(lambda: client.holders(key + "/taken").waiters)
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == -signal.SIGINT
        assert not client.holders(key) and not client.holders(key + "/taken").waiters


def test_interrupt_at_every_line_leaves_no_orphan(cluster: Cluster, key: str) -> None:
    output = finish(cluster.python("""
import dis, gc, itertools
client.ping()

def trace(frame, event, arg):
    global countdown
    # Python handles no signal at the NOP of a `try:` line, which is also outside the enclosing handler.
    if event in ("call", "line") and dis.opname[frame.f_code.co_code[frame.f_lasti]] != "NOP":
        countdown -= 1
        if countdown == 0:
            raise KeyboardInterrupt
    return trace

def work():
    with client.lock(sys.argv[1], lease=200, on_lost=print): pass

gc.disable()  # Python ignores an exception in a finalizer
for point in itertools.count(1):
    countdown = point
    try:
        sys.settrace(trace)
        work()
    except KeyboardInterrupt:
        pass
    sys.settrace(None)
    client.acquire(sys.argv[1], wait=20).release()
    if countdown > 0:
        break
print(point)
""", key))
    assert int(output) > 100


def test_exit_neither_hangs_nor_releases_a_held_lock(cluster: Cluster, client: Client, key: str) -> None:
    token = int(finish(cluster.python("print(client.acquire(sys.argv[1], lease=200).token)", key)))
    client.release(key, token)


def test_exit_after_close_warns_of_nothing(cluster: Cluster, key: str, capfd: pytest.CaptureFixture[str]) -> None:
    finish(cluster.python("with client, client.lock(sys.argv[1]): pass", key,
                          before="import warnings; warnings.simplefilter('always')"))
    assert not capfd.readouterr().err


def test_minimum_hold_survives_sigkill(cluster: Cluster, client: Client, key: str) -> None:
    with cluster.python("with client.lock(sys.argv[1], at_least=3600): os.kill(os.getpid(), 9)", key) as process:
        assert process.wait(60) == -signal.SIGKILL
    assert client.holders(key)[0].remaining > 3000


SUSPENDED = {
    "block": "kept = client.lock(key)\nkept.__enter__()",
    "generator": "def work():\n with client.lock(key): yield\nnext(kept := work())",
    "decorated generator": "@client.lock(key)\ndef work(): yield\nnext(kept := work())",
    "returned generator": "@client.lock(key)\ndef work(): return (c for c in key)\nnext(kept := work())",
    "async generator": """
import asyncio, holdfast.aio

async def work():
    async with holdfast.aio.Client(os.environ["HOLDFAST_ENDPOINTS"].split(",")).lock(key):
        yield

async def main():
    sys.set_asyncgen_hooks(None, None)  # so that the interpreter closes it, and not the loop
    await anext(kept)

kept = work()
asyncio.run(main())
""",
}


@pytest.mark.parametrize("form", SUSPENDED)
def test_exit_inside_a_block_prints_nothing(cluster: Cluster, key: str, form: str,
                                            capfd: pytest.CaptureFixture[str]) -> None:
    # The interpreter sets the globals of modules that are still referenced to None. This block outlives the client's.
    finish(cluster.python(f"""
key = sys.argv[1]
{SUSPENDED[form]}
import colorsys
colorsys.kept, sys.kept = kept, list(sys.modules.values())
""", key))
    assert not capfd.readouterr().err
