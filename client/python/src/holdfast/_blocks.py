"""Pairs each exit of a reusable context manager with its entry.

Python tells __exit__ nothing about the block that ends, and blocks need not end in order, nor on the thread or task
that began them. But a `with` statement enters and exits from one frame, and an ExitStack from one object.
"""

import opcode
import os
from dataclasses import dataclass
from types import FrameType

from ._runtime import real_rlock


_mutex = real_rlock()  # reentrant, because the garbage collector can end a block at any point
_pinned: set[Block[object]] = set()


def _replace_mutex() -> None:
    global _mutex
    _mutex = real_rlock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_replace_mutex)


class Caller:
    """The code that calls __enter__ or __exit__."""

    def __init__(self, frame: FrameType) -> None:
        in_contextlib = frame.f_globals.get("__name__") == "contextlib"
        self.identity: object = frame.f_locals.get("self", frame) if in_contextlib else frame

        # A `with` statement loads the method with one instruction, and calls it with the next.
        previous_instruction = frame.f_code.co_code[frame.f_lasti - 2]
        self.is_with_statement = opcode.opname[previous_instruction] == "LOAD_SPECIAL"


@dataclass(eq=False)
class Block[T]:
    caller: Caller
    held: T


class Blocks[T]:
    """The open blocks of one context manager."""

    def __init__(self) -> None:
        self._open: list[Block[T]] = []
        self._unpaired = 0  # exits that belong to some open block

    def enter(self, caller: Caller, held: T) -> None:
        block = Block(caller, held)
        with _mutex:
            self._open.append(block)
        # A `with` statement keeps its manager alive, so discarding the manager means that the block was
        # interrupted. After an explicit __enter__, it does not mean that the work has ended.
        if not caller.is_with_statement:
            _pinned.add(block)  # type: ignore[arg-type]

    def exit(self, caller: Caller) -> tuple[list[T], list[T]]:
        """Return what to release now, and what the block that ends may have held.

        If the block cannot be identified, all candidates stay held until each of them has certainly ended.
        """
        with _mutex:
            # The list is copied, because the garbage collector can end another block during the loop.
            of_caller = [block for block in self._open.copy() if block.caller.identity is caller.identity]
            own = of_caller[-1:]  # one caller's blocks are nested, so the innermost ends first
            explicit = [block for block in self._open.copy() if not block.caller.is_with_statement and block not in own]
            if not own:
                if not explicit:
                    raise RuntimeError("the lock's block was left without having been entered")
                self._unpaired += 1
            ended = own.copy()
            if self._unpaired >= len(explicit):  # each of them has had an exit
                ended = own + explicit
                self._unpaired = 0
            for block in ended:
                self._open.remove(block)
                _pinned.discard(block)
        return [block.held for block in ended], [block.held for block in own or explicit]
