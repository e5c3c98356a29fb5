"""The rule last-valid-files, and which CA files are accepted."""

import pickle
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from conftest import BINARY, start_node
from test_env import reconnect

import holdfast
from holdfast import Client, _tls

FILES = ["ca.pem", "app.pem", "app-key.pem"]
DAMAGE = {
    "missing": Path.unlink,
    "empty": lambda path: path.write_bytes(b""),
    "garbage": lambda path: path.write_bytes(b"\xff\xfe\0"),
    "cut off": lambda path: path.write_text(path.read_text()[:100]),
    "cut off in a second block": lambda path: path.write_text(path.read_text() + path.read_text()[:100]),
    "cut off in a second header": lambda path: path.write_text(path.read_text() + "-----BEG"),
}


@pytest.fixture(scope="module")
def foreign(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files of another cluster."""
    certs = tmp_path_factory.mktemp("foreign") / "certs"
    subprocess.run([BINARY, "certs", certs, "--peers", "n1=127.0.0.1", "--clients", "app"], check=True)
    return certs


@pytest.fixture
def variables(secured: dict[str, str], tmp_path: Path) -> dict[str, str]:
    copies = {name: shutil.copy(path, tmp_path) for name, path in secured.items() if "TLS" in name}
    return secured | copies


@pytest.fixture
def client(variables: dict[str, str]) -> Iterator[Client]:
    with Client.from_env(variables) as client:
        yield client


@pytest.mark.parametrize("damage", DAMAGE)
@pytest.mark.parametrize("name", FILES)
def test_an_unusable_file_causes_one_warning_each_time(client: Client, tmp_path: Path, name: str, damage: str,
                                                       caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / name
    valid = path.read_bytes()
    DAMAGE[damage](path)
    reconnect(client)
    reconnect(client)
    path.write_bytes(valid)
    reconnect(client)
    DAMAGE[damage](path)
    reconnect(client)
    client.close()  # flushes the log
    assert ["last valid" in message and str(path) in message for message in caplog.messages] == [True, True]


def test_a_new_ca_replaces_the_old_one_beside_a_kept_key_pair(
        client: Client, secured: dict[str, str], foreign: Path, tmp_path: Path) -> None:
    shutil.copy(foreign / "app.pem", tmp_path)  # renewed without its key
    reconnect(client)
    shutil.copy(foreign / "ca.pem", tmp_path)
    with pytest.raises(holdfast.Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
        reconnect(client)
    (tmp_path / "app-key.pem").unlink()
    shutil.copy(secured["HOLDFAST_TLS_CA"], tmp_path)
    reconnect(client)


def test_a_kept_file_that_overflows_a_pipe_does_not_block() -> None:
    with pytest.raises(ValueError, match="too large"), _tls._as_pipe(bytes(1 << 21)):
        pass


def test_a_refused_key_pair_is_named_and_can_be_replaced_beside_a_kept_ca(
        variables: dict[str, str], secured: dict[str, str], foreign: Path, tmp_path: Path) -> None:
    for name in "app.pem", "app-key.pem":
        shutil.copy(foreign / name, tmp_path)
    with closing(Client.from_env(variables)) as client:
        (tmp_path / "app-key.pem").unlink()
        with pytest.raises(holdfast.Unavailable, match="ALERT.*last valid.*No such file.*app-key.pem"):
            client.acquire("refused", wait=1)
        (tmp_path / "ca.pem").unlink()
        for name in "CERT", "KEY":
            shutil.copy(secured["HOLDFAST_TLS_" + name], tmp_path)
        client.ping()


def test_a_bundle_that_is_cut_off_from_the_start_is_accepted(variables: dict[str, str], tmp_path: Path,
                                                             caplog: pytest.LogCaptureFixture) -> None:
    DAMAGE["cut off in a second block"](tmp_path / "ca.pem")
    with Client.from_env(variables) as client:
        (tmp_path / "ca.pem").write_text("# renewed\n" + (tmp_path / "ca.pem").read_text())
        reconnect(client)
    assert not caplog.messages


def test_a_pickle_contains_no_key(client: Client) -> None:
    assert b"PRIVATE KEY" not in pickle.dumps(client)


def issue_in(directory: Path, name: str, *flags: str) -> None:
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", f"/CN={name}", "-out", name, "-keyout", f"{name}.key", *flags],
                   cwd=directory, check=True)


def test_a_ca_needs_no_key_usage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    create_default_context = ssl.create_default_context

    def as_in_python_3_13(cadata: str | None = None) -> ssl.SSLContext:
        context = create_default_context(cadata=cadata)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", as_in_python_3_13)
    monkeypatch.setenv("SSL_CERT_FILE", f"{tmp_path}/root")
    issue_in(tmp_path, "root")
    issue_in(tmp_path, "node", "-CA", "root", "-CAkey", "root.key", "-addext", "subjectAltName=IP:127.0.0.1")
    with start_node(tmp_path, f"--client-tls-cert={tmp_path}/node", f"--client-tls-key={tmp_path}/node.key") as node:
        for ca in f"{tmp_path}/root", "system":
            with Client.from_env({"HOLDFAST_TLS_CA": ca}, endpoints=node.endpoints) as client:
                client.ping()


def test_an_issuing_ca_is_enough(tmp_path: Path) -> None:
    issue = partial(issue_in, tmp_path)
    issue("root")
    for name in "issuer", "sibling":
        issue(name, "-CA", "root", "-CAkey", "root.key", "-addext", "keyUsage=keyCertSign")
    issue("node", "-CA", "issuer", "-CAkey", "issuer.key", "-addext", "subjectAltName=IP:127.0.0.1",
          "-addext", "basicConstraints=CA:FALSE")
    with start_node(tmp_path, f"--client-tls-cert={tmp_path}/node", f"--client-tls-key={tmp_path}/node.key") as node:
        with Client.from_env({"HOLDFAST_TLS_CA": f"{tmp_path}/issuer"}, endpoints=node.endpoints):
            pass
        with pytest.raises(holdfast.Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
            Client.from_env({"HOLDFAST_TLS_CA": f"{tmp_path}/sibling"}, endpoints=node.endpoints).ping()
