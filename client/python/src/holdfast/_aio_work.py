"""Finds the executor calls and subprocesses that outlive a block, so that its key stays taken until they have ended.

An exception or a cancellation stops neither `asyncio.to_thread(job)` nor a subprocess, and asyncio offers no way to
list them. So the loop's methods that start them are wrapped. The wrappers pass on unchanged every call that is not
made under a lock.

These rules are frozen. They infer from a call whether its work belongs to the block, and each extension has also kept
keys for work that did not. A program whose work they do not see waits for that work inside its block.
"""

import asyncio
import os
import sys
import weakref
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor, Future
from contextlib import suppress
from contextvars import Context, ContextVar
from dataclasses import dataclass
from functools import partial
from typing import Any

_LOOKUPS = ("getaddrinfo", "getnameinfo", "_getaddrinfo_debug")  # the loop's own calls, which do no work of the block
_ANYIO_WORKER = ("-m", "anyio.to_process")  # how the command of a worker in anyio's process pool ends
MAX_UNREAD_OUTPUT = 32 << 20  # bytes of each stream of a subprocess, after its block has failed

type Spawned = tuple[asyncio.SubprocessTransport, asyncio.BaseProtocol]

_blocks: ContextVar[tuple[BlockWork, ...]] = ContextVar("holdfast_blocks", default=())
_wrapped_loops: weakref.WeakSet[asyncio.AbstractEventLoop] = weakref.WeakSet()


@dataclass
class ExecutorCall:
    function: str
    execution: Future[Any]  # unlike awaited, it cannot be cancelled once the function has started
    awaited: asyncio.Future[Any]

    def is_running(self) -> bool:
        return not self.execution.done()

    def __str__(self) -> str:
        return f"the executor call {self.function}"


@dataclass
class Subprocess:
    program: str
    loop: asyncio.AbstractEventLoop
    starting: bool = True  # the child may exist, although the loop has not returned its transport yet
    transport: asyncio.SubprocessTransport | None = None
    protocol: asyncio.BaseProtocol | None = None
    block_failed: bool = False

    def read_on_if_abandoned(self) -> None:
        """Buffer more of the child's output once its block has failed, or a full pipe would keep it from ending.

        The output stays in its StreamReader, where a later reader finds it. That reader stops taking output at twice
        its limit, which asyncio offers no public way to raise.
        """
        if not self.block_failed or self.loop.is_closed():
            return

        for name in "stdout", "stderr":
            stream: Any = getattr(self.protocol, name, None)
            if hasattr(stream, "_maybe_resume_transport"):
                stream._limit = max(stream._limit, MAX_UNREAD_OUTPUT // 2)
                self.loop.call_soon_threadsafe(stream._maybe_resume_transport)

    def is_running(self) -> bool:
        if self.transport is None:
            return self.starting and not self.loop.is_closed()
        if self.transport.get_returncode() is not None:
            return False
        # A closed loop reports no exit, but the client may go on renewing the key on the next loop.
        return not self.loop.is_closed() or _is_running_child(self.transport.get_pid())

    def __str__(self) -> str:
        pid = f" (pid {self.transport.get_pid()})" if self.transport else ""
        return f"the subprocess {self.program}{pid}"


type Work = ExecutorCall | Subprocess


class BlockWork:
    """The executor calls and subprocesses of one block, and of the tasks that the block has created."""

    def __init__(self) -> None:
        """Begin with the block, in the task that enters it."""
        self.is_open = True
        self._calls: dict[Future[Any], ExecutorCall] = {}  # the unfinished ones, by their execution
        self._subprocesses: list[Subprocess] = []
        _blocks.set((*_open_blocks(), self))
        _wrap(asyncio.get_running_loop())

    def add_call(self, call: ExecutorCall) -> None:
        self._calls[call.execution] = call
        call.execution.add_done_callback(self._calls.pop)

    def add_subprocess(self, child: Subprocess) -> None:
        self._subprocesses = [each for each in self._subprocesses if each.is_running()]
        self._subprocesses.append(child)

    def close(self, failed: bool) -> list[Work]:
        """End the block, and return the work that keeps its key.

        A block that succeeds has left its work running on purpose, except for a call that it has tried to cancel.
        """
        self.is_open = False
        calls = list(self._calls.copy().values())  # copied, because other threads remove the calls that end
        cancelled = [call for call in calls if call.awaited.cancelled()]
        for call in cancelled:
            call.execution.cancel()  # a call that is still queued never starts, which the loop would find only later

        if failed:
            for child in self._subprocesses:
                child.block_failed = True
                child.read_on_if_abandoned()

        work: list[Work] = [*calls, *self._subprocesses] if failed else [*cancelled]
        return [each for each in work if each.is_running()]


def _open_blocks() -> list[BlockWork]:
    return [block for block in _blocks.get() if block.is_open]


def _wrap(loop: asyncio.AbstractEventLoop) -> None:
    with suppress(AttributeError, TypeError):  # a loop of an extension type may take no attribute or weak reference
        if loop not in _wrapped_loops:
            _wrapped_loops.add(loop)
            setattr(loop, "run_in_executor", partial(_run_in_executor, loop.run_in_executor))
            setattr(loop, "subprocess_exec", partial(_spawn, loop.subprocess_exec, False))
            setattr(loop, "subprocess_shell", partial(_spawn, loop.subprocess_shell, True))


def _run_in_executor(original: Callable[..., asyncio.Future[Any]], /, executor: Executor | None,
                     func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
    blocks = _open_blocks()
    if not blocks or getattr(func, "__name__", "") in _LOOKUPS:
        return original(executor, func, *args)

    if executor is None:
        execution, awaited = _run_in_default_executor(original, partial(func, *args))
    else:
        recorder = _Recorder(executor)
        awaited = original(recorder, func, *args)
        execution = recorder.submitted

    call = ExecutorCall(_function_name(func), execution, awaited)
    for block in blocks:
        block.add_call(call)
    return awaited


class _Recorder(Executor):
    """Stands in for an executor during one call, and keeps the future that the loop would hide."""

    submitted: Future[Any]

    def __init__(self, executor: Executor) -> None:
        self._executor = executor

    def submit(self, func: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        self.submitted = self._executor.submit(func, *args, **kwargs)
        return self.submitted


def _run_in_default_executor(original: Callable[..., asyncio.Future[Any]],
                             func: Callable[[], Any]) -> tuple[Future[None], asyncio.Future[Any]]:
    """Return the execution of func, and the future to await. A loop does not reveal this executor to a _Recorder."""
    execution: Future[None] = Future()  # it either starts or is cancelled, never both

    def run() -> Any:
        if not execution.set_running_or_notify_cancel():
            return None
        try:
            return func()
        finally:
            execution.set_result(None)

    awaited = original(None, run)
    awaited.add_done_callback(lambda _: execution.cancel())  # it has no effect on a function that has started
    return execution, awaited


def _function_name(func: object) -> str:
    """Name a function without its arguments, which may be secret."""
    while isinstance(func, partial):
        from_to_thread = isinstance(getattr(func.func, "__self__", None), Context)  # partial(context.run, job)
        func = func.args[0] if from_to_thread and func.args else func.func
    return getattr(func, "__qualname__", type(func).__qualname__)


async def _spawn(original: Callable[..., Awaitable[Spawned]], shell: bool, /, *args: Any, **options: Any) -> Spawned:
    """Wrap subprocess_exec or subprocess_shell, whose arguments are a protocol factory and then the command."""
    blocks = _open_blocks()
    # A daemon is meant to outlive the block. So is a worker of anyio's pool, which idles until the loop ends.
    outlives_block = options.get("start_new_session") or args[-2:] == _ANYIO_WORKER
    if not blocks or outlives_block:
        return await original(*args, **options)

    # A shell's command is not shown, because it may contain a secret.
    program = "of a shell" if shell or len(args) < 2 else repr(str(args[1]))
    child = Subprocess(program, asyncio.get_running_loop())
    for block in blocks:
        block.add_subprocess(child)

    try:
        child.transport, child.protocol = await original(*args, **options)
        child.read_on_if_abandoned()  # the block may have failed during the start
        return child.transport, child.protocol
    finally:
        child.starting = False


def _is_running_child(pid: int) -> bool:
    """Ask the system about a child, without reaping it. Windows cannot be asked by pid."""
    if sys.platform == "win32":
        return False
    try:
        return os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None
    except ChildProcessError:  # it has been reaped
        return False
