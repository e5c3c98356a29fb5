"""gevent, eventlet, multiprocessing, and threads that fail or cannot start."""

import asyncio
import copy
import json
import multiprocessing
import pickle
import queue
import ssl
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import Cluster, finish, until

import holdfast
from holdfast import Client, _driver, aio

PATCHES = {"gevent": "import gevent.monkey; gevent.monkey.patch_all(); from gevent import spawn, sleep\n",
           "gevent without threads": "import gevent.monkey; gevent.monkey.patch_all(thread=False)\n"
                                     "from gevent import spawn, sleep\n",
           "eventlet": "import eventlet; eventlet.monkey_patch(); from eventlet import spawn, sleep\n"}

GREEN = """
import ctypes, json, queue
key, secured = sys.argv[1], json.loads(sys.argv[2])
def result(greenlet):
    return greenlet.get() if hasattr(greenlet, "get") else greenlet.wait()

# Waits yield, or the holder could not go on to its release.
inside = []
def work():
    with client.lock(key, wait=60):
        inside.append(1)
        sleep(0.001)
        assert len(inside) == 1
        inside.pop()
for greenlet in [spawn(work) for _ in range(20)]:
    result(greenlet)

# Callbacks run on the hub.
losses, hooked = [], []
def kernel_thread(*_):
    return os.readlink("/proc/thread-self")
secured["HOLDFAST_ENDPOINTS"] = secured["HOLDFAST_ENDPOINTS"].replace("127.0.0.1", "localhost")
with holdfast.Client.from_env(secured, hooks=holdfast.Hooks(lost=lambda *_: hooked.append(kernel_thread()))) as tls:
    lock = tls.acquire(key, on_lost=lambda _: losses.append(kernel_thread()))
    result(spawn(tls.release, key, lock.token))
    assert lock.lost.wait()
    while not (losses and hooked):
        sleep(0.01)
    assert losses == hooked == [kernel_thread()]

with client.lock(key, lease=6) as lock:
    # The hub does not run during this loop, which ends only if the lease is renewed.
    deadline = lambda: lock._call.leases[0].valid_until
    before = deadline()
    while deadline() == before:
        lock.check()
        ctypes.CDLL(None).usleep(10000)
with client.lock(key) as lock:
    if (child := os.fork()) == 0:
        sleep(0.3)  # runs whatever the child has inherited
        assert not lock.held
        with client.lock(key + "/child"):
            os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
    lock.renew()
    try:
        client.acquire(key, wait=0.1)
    except holdfast.Timeout:
        print("done")
"""


def test_green_threads(cluster: Cluster, secured: dict[str, str], key: str) -> None:
    programs = {}
    for library, patch in PATCHES.items():  # all at once, because each waits for a renewal
        for when, before, after in [("before import", patch, ""), ("after import", "", patch),
                                    ("after use", "", "client.ping()\n" + patch)]:
            name = f"{key}/{library}, patched {when}"
            programs[name] = cluster.python(after + GREEN, name, json.dumps(secured), before=before)
    try:
        for name, program in programs.items():
            print(name)
            assert finish(program) == "done\n"
    finally:
        for program in programs.values():
            program.kill()


@pytest.mark.parametrize("library, pool", [("gevent", "gevent.get_hub().threadpool.apply(work)"),
                                           ("eventlet", "import eventlet.tpool; eventlet.tpool.execute(work)")])
def test_real_threads_beside_a_hub(cluster: Cluster, key: str, library: str, pool: str) -> None:
    finish(cluster.python(f"def work():\n    with client.lock(sys.argv[1]): pass\n{pool}\nwork()\n{pool}", key,
                          before=PATCHES[library]))


@pytest.mark.parametrize("call", [
    lambda client, lock: client.acquire(lock.key + "/2").release(),
    lambda client, lock: client.lock_all([lock.key + "/2"])(lambda: None)(),
    lambda client, lock: client.campaign(lock.key + "/2", lambda _: None),
    lambda client, lock: next(client.watch(lock.key)),
    lambda client, lock: client.holders(lock.key),
    lambda client, lock: lock.renew(),
    lambda client, lock: lock.lost.wait(0.01),
], ids=["acquire", "lock_all", "campaign", "watch", "holders", "renew", "signal"])
@pytest.mark.filterwarnings("error", "ignore::ResourceWarning")  # the garbage of other tests is collected at any time
def test_blocking_an_event_loop_warns_once(client: Client, key: str, call: Callable[[Client, holdfast.Lock], object],
                                           caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    def warnings() -> int:
        return caplog.text.count("running event loop")

    async def main(lock: holdfast.Lock) -> None:
        await asyncio.to_thread(call, client, lock)
        lock.check()
        assert warnings() == 0
        for _ in range(2):
            call(client, lock)
            assert warnings() == 1

    monkeypatch.setattr(_driver, "_loop_warning", threading.Lock())
    with client.lock(key) as lock:
        asyncio.run(main(lock))


@pytest.mark.parametrize("library", ["gevent", "eventlet"])
def test_a_greenlet_beside_an_event_loop_does_not_warn(cluster: Cluster, library: str) -> None:
    assert finish(cluster.python("""
import asyncio, logging
logging.basicConfig(stream=sys.stdout)
seen = []

def work():
    client.ping()
    seen.append(asyncio.get_running_loop())

async def main():
    spawn(work)
    while not seen:
        await asyncio.sleep(0.01)

asyncio.run(main())
""", before=PATCHES[library])) == ""


def test_a_fork_in_c_neither_holds_nor_releases(cluster: Cluster, key: str) -> None:
    finish(cluster.python("""
import ctypes
with client.lock(sys.argv[1]) as lock:
    if ctypes.PyDLL(None).fork() == 0:  # runs none of Python's handlers
        lock.release()
        os._exit(lock.held)
    assert os.wait()[1] == 0
    lock.renew()
""", key, before="import sys; sys.setswitchinterval(1000)  # so that no thread asks for the GIL during the fork"))


@pytest.mark.parametrize("cause", [SystemExit(), MemoryError(), AttributeError("poll")])
def test_a_failed_thread_fails_calls_and_loses_locks(client: Client, key: str, cause: BaseException,
                                                     caplog: pytest.LogCaptureFixture) -> None:
    def fail(_: object) -> None:
        raise cause

    losses: queue.Queue[holdfast.LockLost] = queue.Queue()
    lock = client.acquire(key, lease=600, on_lost=losses.put)
    with ThreadPoolExecutor() as pool:
        waiter = pool.submit(client.acquire, key, wait=600)
        until(lambda: client.holders(key).waiters)
        client._network().loop.call_soon_threadsafe(fail, None)
        with pytest.raises(holdfast.Indeterminate, match=f"thread failed with {type(cause).__name__}"):
            waiter.result(30)
    assert "thread failed" in str(losses.get(timeout=30)) and not lock.held
    with pytest.raises(holdfast.LockLost):
        lock.release()
    until(lambda: [r for r in caplog.records if r.levelname == "ERROR" and r.exc_info[1] is cause])
    until(lambda: not client.holders(key).waiters)  # on another thread


def test_a_caller_does_not_wait_for_a_stuck_thread(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    stuck = threading.Event()
    client._network().post(stuck.wait)
    with monkeypatch.context() as patch, pytest.raises(holdfast.Indeterminate, match="has not run"):
        patch.setattr(_driver, "MAX_SILENT_POLLS", 2)
        client.ping()
    stuck.set()
    client.ping()


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_a_client_reconnects_when_no_thread_can_start(cluster: Cluster, key: str, host: str) -> None:
    assert finish(cluster.python("""
import queue, socket
client, losses = holdfast.Client(sys.argv[2]), queue.Queue()
client.ping()

def refuse(_):  # as at the limit on threads
    raise RuntimeError("can't start new thread")
threading.Thread.start = refuse

lock = client.acquire(sys.argv[1], on_lost=losses.put)
for connection in list(client._network()._connections.values()):
    connection.sock.shutdown(socket.SHUT_RDWR)
lock.renew()
client.release(lock.key, lock.token)
losses.get()
try:
    holdfast.Client("unused").ping()
except RuntimeError as error:
    print(error)
""", key, cluster.endpoints[0].replace("127.0.0.1", host))).startswith("holdfast cannot start its thread")


def hold(client: Client, key: str) -> str:
    with client.lock(key):
        return client.holders(key)[0].label


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_a_used_client_goes_to_another_process(secured: dict[str, str], key: str, method: str) -> None:
    with Client.from_env(secured) as client, client.lock(key), multiprocessing.get_context(method).Pool(1) as pool:
        assert pool.apply_async(hold, (client, key + "/child")).get(120) != client.holders(key)[0].label


def test_a_copy_has_only_the_settings(client: Client, cluster: Cluster, key: str) -> None:
    with client.lock(key) as lock:
        for other in copy.copy(client), copy.deepcopy(client), pickle.loads(pickle.dumps(client)):
            with other:
                assert hold(other, key + "/2") == "tests"
        with pytest.raises(TypeError, match="pass its key and token"):
            pickle.dumps(lock)
    with pytest.raises(TypeError, match="from_env"):
        pickle.dumps(Client("unused", tls=ssl.create_default_context()))
    used = aio.Client(cluster.endpoints)
    asyncio.run(used.ping())
    for each in pickle.loads(pickle.dumps(used)), used:
        asyncio.run(each.ping())
        asyncio.run(each.close())


def test_an_asyncio_client_continues_on_the_next_loop(cluster: Cluster, client: Client, key: str) -> None:
    sessions: list[str] = []
    moving = aio.Client(cluster.endpoints, hooks=holdfast.Hooks(connected=sessions.append))

    async def leave_a_waiter() -> None:
        waiter = asyncio.create_task(moving.acquire(key, wait=600))
        while not waiter.done() and not (await moving.holders(key)).waiters:
            pass

    lock = asyncio.run(moving.acquire(key, lease=600))
    asyncio.run(leave_a_waiter())
    asyncio.run(lock.renew())
    asyncio.run(lock.release())
    asyncio.run(moving.close())
    assert not client.holders(key) and not client.holders(key).waiters
    assert len(moving._networks) == 1 and sessions


def test_an_asyncio_client_serves_several_loops_at_once(cluster: Cluster, key: str) -> None:
    shared, all_open = aio.Client(cluster.endpoints), threading.Barrier(3, timeout=60)

    async def work() -> int:
        await shared.ping()
        all_open.wait()
        async with shared.lock(key) as lock:
            return lock.token

    with ThreadPoolExecutor(3) as pool:
        assert len(set(pool.map(lambda _: asyncio.run(work()), range(9)))) == 9
    asyncio.run(shared.close())
    assert all(network.engine.closed for network in shared._networks) and len(shared._networks) < 9


def test_cancel_stops_an_elected_leader(client: Client, key: str) -> None:
    cancel, elected = holdfast.CancelToken(), threading.Event()

    def lead(lock: holdfast.Lock) -> str:
        assert not lock.expiring.is_set()
        elected.set()
        assert lock.expiring.wait(60) and lock.held and client.holders(key)
        return "resigned"

    with ThreadPoolExecutor() as pool:
        leader = pool.submit(client.campaign, key, lead, cancel=cancel, lease=600)
        assert elected.wait(60)
        cancel.cancel()
        assert leader.result() == "resigned" and not client.holders(key)
