"""The examples of fencing.md through real drivers at their defaults. TestFencingADatabase runs this file with pytest.

A holder is paused by running its successor in the middle of its work.
"""

import os
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg
import pytest
import sqlalchemy
from django.conf import settings
from django.db import connection, transaction

DIR = os.environ["DIR"]
POSTGRESQL = os.environ["DATABASE"] == "postgresql"
if POSTGRESQL:
    URL = f"postgresql://postgres@/postgres?host={DIR}"
    DJANGO = {"ENGINE": "django.db.backends.postgresql", "HOST": DIR, "USER": "postgres", "NAME": "postgres"}
    CALL = "SELECT holdfast_fence(%s, %s, 2)"
    SESSION = "SELECT pg_backend_pid(), name, setting FROM pg_settings WHERE name ~ 'timeout'"
else:
    URL = f"mysql://root@/test?unix_socket={DIR}/socket"
    DJANGO = {"ENGINE": "django.db.backends.mysql", "HOST": f"{DIR}/socket", "USER": "root", "NAME": "test"}
    CALL = "CALL holdfast_fence(%s, %s, 2)"
    SESSION = """SELECT connection_id(), variable_name, variable_value FROM information_schema.session_variables
                 WHERE variable_name RLIKE 'timeout|read_only'"""

settings.configure(DATABASES={"default": DJANGO})
engine = sqlalchemy.create_engine(URL)
ENGINES = {"SQLALCHEMY": engine}
if POSTGRESQL:  # the default driver before SQLAlchemy 2.1
    ENGINES["PSYCOPG2"] = sqlalchemy.create_engine(engine.url.set(drivername="postgresql+psycopg2"))
each_engine = pytest.mark.parametrize("driver", ENGINES)
each_driver = pytest.mark.parametrize("driver", ["DJANGO", *ENGINES])


def execute(statement: str, driver: str = "SQLALCHEMY") -> list[Any]:
    with ENGINES[driver].begin() as conn:
        result = conn.exec_driver_sql(statement)
        return list(result) if result.returns_rows else []


@pytest.fixture
def key(request: pytest.FixtureRequest) -> Iterator[str]:
    """A lock's key, and a table of that name for the tokens that have written."""
    name = re.sub(r"\W", "_", request.node.name).lower()[-60:]
    execute(f"CREATE TABLE {name} (token integer)")
    yield name
    connection.close()
    for each in ENGINES.values():
        each.dispose()


def writers(key: str) -> list[int]:
    return sorted(token for token, in execute(f"SELECT token FROM {key}"))


def write(driver: str, key: str, token: int, pause: Callable[[], None] = lambda: None, idle_seconds: int = 60) -> None:
    def work(cursor: Any) -> None:
        pause()
        insert = f"INSERT INTO {key} VALUES ({token})"
        cursor.execute(sqlalchemy.text(insert) if driver in ENGINES else insert)

    example = os.environ["SQLALCHEMY_EXAMPLE" if driver in ENGINES else "DJANGO_EXAMPLE"]
    if not POSTGRESQL:
        example = re.sub(r".*LOCK.*\n", "", example).replace("SELECT", "CALL")
    exec(example, dict(transaction=transaction, connection=connection, engine=ENGINES.get(driver), text=sqlalchemy.text,
                       key=key, token=token, idle_seconds=idle_seconds, work=work))


@each_driver
def test_pause_before_the_call(driver: str, key: str) -> None:
    write(driver, key, 2)
    with pytest.raises(Exception, match="stale fencing token"):
        write(driver, key, 1)
    write(driver, key, 3)
    assert writers(key) == [2, 3]


@each_driver
def test_pause_after_the_call(driver: str, key: str) -> None:
    with pytest.raises(Exception, match="idle-in-transaction|closed|gone away|Lost connection"):
        write(driver, key, 1, pause=lambda: write("SQLALCHEMY", key, 2), idle_seconds=2)
    assert writers(key) == [2]


@each_engine
def test_pooled_connection_is_unchanged(driver: str, key: str) -> None:
    before = execute(SESSION, driver)
    write(driver, key, 2)
    assert execute(SESSION, driver) == before
    with pytest.raises(Exception, match="stale fencing token"):
        write(driver, key, 1)
    assert execute(SESSION, driver) == before


def test_autocommit_is_refused(key: str) -> None:
    with connection.cursor() as cursor:
        with pytest.raises(Exception, match="outside a transaction"):
            cursor.execute(CALL, [key, 9])
        with pytest.raises(Exception, match="outside a transaction"):
            cursor.callproc("holdfast_fence", [key, 9, 1])
    write("DJANGO", key, 1)


@each_engine
def test_autocommit_of_sqlalchemy_is_refused(driver: str, key: str) -> None:
    with ENGINES[driver].connect().execution_options(isolation_level="AUTOCOMMIT") as conn:
        with pytest.raises(Exception, match="outside a transaction"):
            conn.exec_driver_sql(CALL, (key, 9))
    write(driver, key, 1)


if POSTGRESQL:
    def test_autocommit_with_the_extended_protocol(key: str) -> None:
        with psycopg.connect(URL, autocommit=True) as conn:
            with pytest.raises(psycopg.errors.NoActiveSqlTransaction):
                conn.execute(CALL, [key, 9])
            with conn.pipeline():  # one transaction, although it has no BEGIN
                conn.execute(CALL, [key, 1])
                conn.execute(f"INSERT INTO {key} VALUES (1)")
        assert writers(key) == [1]

    def test_pause_inside_a_statement(key: str) -> None:
        def rows(fenced: str, pid: int) -> Iterator[list[int]]:
            yield from [[1]] * 3
            remedy = f"SELECT pg_terminate_backend({pid})"
            with pytest.raises(Exception, match=re.escape(remedy)):
                with engine.begin() as successor:
                    successor.exec_driver_sql(CALL, (fenced, 2))
            execute(remedy)
            with engine.begin() as successor:
                successor.exec_driver_sql(CALL, (fenced, 2))
                successor.exec_driver_sql(f"INSERT INTO {key} VALUES (2)")

        def hold(statement: str) -> None:
            with pytest.raises(psycopg.DatabaseError), psycopg.connect(URL) as conn:
                cursor = conn.execute(CALL, [statement, 1])
                paused_rows = rows(statement, conn.info.backend_pid)
                if statement == "executemany":
                    cursor.executemany(f"INSERT INTO {key} VALUES (%s)", paused_rows)
                else:
                    with cursor.copy(f"COPY {key} FROM STDIN") as copy:
                        for row in paused_rows:
                            copy.write_row(row)

        with ThreadPoolExecutor() as threads:
            list(threads.map(hold, ["executemany", "COPY"]))
        assert writers(key) == [2, 2]
