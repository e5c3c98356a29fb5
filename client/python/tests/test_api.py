"""The public API against that of the last release.

api/released.txt lists facts about that release, one per line, and all of them must still be true. To record a release:

    PYTHONPATH=src python3 tests/test_api.py > tests/api/released.txt
"""

import dataclasses
import inspect
import typing
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterator
from pathlib import Path
from typing import Any

import holdfast
from holdfast import aio, errors
from holdfast._core.options import Spec

PROTOCOLS = {"__init__", "__enter__", "__exit__", "__aenter__", "__aexit__", "__call__", "__bool__", "__iter__",
             "__len__", "__getitem__"}
ITERATORS = {Generator: Iterator, AsyncGenerator: AsyncIterator}


def spell(hint: Any) -> str:
    """Name a type without its private module."""
    origin, args = typing.get_origin(hint), typing.get_args(hint)
    if isinstance(hint, list):
        return f"[{', '.join(map(spell, hint))}]"
    if origin is typing.Union:
        return " | ".join(sorted(map(spell, args)))
    if origin:
        return spell(origin) + spell(list(args))
    name = getattr(hint, "__name__", None) or repr(hint)
    return f"aio.{name}" if name in aio.__all__ and hint is getattr(aio, name) else name.replace("NoneType", "None")


def supertypes(hint: Any) -> Iterator[str]:
    """A result may become more specific."""
    yield spell(hint)
    origin = typing.get_origin(hint)
    if origin in ITERATORS:
        yield spell(ITERATORS[origin][typing.get_args(hint)[0]])
    for base in getattr(origin, "__orig_bases__", ()):
        if getattr(base, "__parameters__", None) == origin.__parameters__ and typing.get_origin(base) != typing.Generic:
            yield spell(base[typing.get_args(hint)])


def function_facts(function: Any) -> Iterator[str]:
    signature = inspect.signature(function)
    kinds = inspect.iscoroutinefunction, inspect.isasyncgenfunction, inspect.isgeneratorfunction
    yield "is a " + next((kind.__name__[2:] for kind in kinds if kind(function)), "function")
    required = []
    for position, p in enumerate(signature.parameters.values()):
        hint = "" if p.annotation is p.empty else f": {spell(p.annotation)}"
        default = "" if p.default is p.empty else f" = {p.default!r}"
        if p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD):
            yield f"takes {p.kind.description}{hint}"
            continue
        if p.kind != p.KEYWORD_ONLY:
            yield f"takes argument {position}{hint}{default}"
        if p.kind != p.POSITIONAL_ONLY:
            yield f"takes {p.name}{hint}{default}"
        if not default:
            required.append(p.name)
    yield f"requires ({', '.join(required)})"
    yield from (f"returns {name}" for name in supertypes(signature.return_annotation))


def class_facts(cls: Any) -> Iterator[str]:
    if typing.is_typeddict(cls):
        yield f" requires {sorted(cls.__required_keys__)}"
        yield from (f".{name} has type {spell(hint)}" for name, hint in cls.__annotations__.items())
        return
    yield " is a class"
    if issubclass(cls, BaseException):  # exactly these, because a new base changes which `except` catches it
        yield f" derives from {', '.join(base.__name__ for base in cls.__mro__[1:-1])}"
    if dataclasses.is_dataclass(cls):
        yield f" is hashable: {cls.__hash__ is not None}"
        yield from (f".{field.name} has type {spell(field.type)}" for field in dataclasses.fields(cls))
    for name, member in inspect.getmembers(cls):
        if not name.startswith("_") or name in PROTOCOLS:
            if isinstance(member, property):
                yield f".{name} has type {spell(typing.get_type_hints(member.fget)['return'])}"
            elif inspect.isfunction(member):
                yield from (f".{name} {fact}" for fact in function_facts(member))


def facts() -> Iterator[str]:
    for module in holdfast, aio, errors:
        for name in getattr(module, "__all__", None) or [name for name in vars(module) if name[0].isupper()]:
            value = getattr(module, name)
            if module is errors:
                yield f"holdfast.errors.{name} is holdfast.{name}: {value is getattr(holdfast, name, None)}"
            else:
                found = class_facts(value) if inspect.isclass(value) else [" exists"]
                yield from (f"{module.__name__}.{name}{fact}" for fact in found)
    for instance in holdfast.CancelToken(), holdfast.Refused(""):
        yield from (f"holdfast.{type(instance).__name__}.{name} starts as {value!r}"
                    for name, value in vars(instance).items() if not name.startswith("_"))
    yield from (f"option {name} defaults to {getattr(Spec(), name)!r}" for name in Spec.__slots__)


def test_released_api_still_holds() -> None:
    released = (Path(__file__).parent / "api/released.txt").read_text().splitlines()
    assert released
    broken = sorted(set(released) - set(facts()))
    assert not broken, "no longer true:\n" + "\n".join(broken)


if __name__ == "__main__":
    print(*facts(), sep="\n")
