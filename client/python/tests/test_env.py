"""Client.from_env."""

import asyncio
import hashlib
import shutil
import socket
import subprocess
from pathlib import Path

import pytest
from conftest import Cluster, start_node

import holdfast
from holdfast import Client, aio


def reconnect(client: Client) -> None:
    for connection in list(client._network()._connections.values()):
        connection.sock.shutdown(socket.SHUT_RDWR)
    client.ping()


def test_variables_and_their_overrides(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in dict(ENDPOINTS=f"{cluster.endpoints[0]}/ tcp://{cluster.endpoints[0]}/\r", TLS_CA="",
                            CLUSTER_NAME="other\r").items():
        monkeypatch.setenv("HOLDFAST_" + name, value)
    with pytest.raises(holdfast.WrongCluster, match="not to cluster 'other';"), Client.from_env():
        pass
    monkeypatch.setenv("HOLDFAST_SECRET_FILE", "/missing")
    with Client.from_env(cluster_name="holdfast", secret=None):
        pass


@pytest.mark.parametrize("text, seconds",
                         [("3", 3), (".5", 0.5), ("500ms", 0.5), ("1m30s", 90), (" 2 Sec ", 2), ("", 1)])
def test_durations(text: str, seconds: float) -> None:
    client = Client.from_env({"HOLDFAST_ENDPOINTS": "unused", "HOLDFAST_CONNECT_TIMEOUT": text})
    assert client._settings.connect_timeout == seconds


@pytest.mark.parametrize("name, value, complaint", [
    ("ENDPOINTS", "", "is not set"), ("ENDPOINTS", "http://a", "scheme"), ("ENDPOINTS", "/", "no host"),
    ("CONNECT_TIMEOUT", "0", "out of range"),
    *(("CONNECT_TIMEOUT", text, "not a duration") for text in ["-1s", "1,5", "1M", "soon", "1m30"]),
    ("SECRET_FILE", "/missing", "No such file"), ("SECRET_FILE", "/dev/null", "is empty"),
    ("SECRET_FILE", __file__, "more than one line"), ("SECRET_FILE", "/dev/zero", "larger than"),
    ("TLS_CA", "", "is not set"), ("TLS_CA", "/missing", "No such file"), ("TLS_CA", __file__, "no certificate"),
    ("TLS_CERT", "", "together"), ("TLS_KEY", "/missing", "No such file"), ("TLS_KEY", __file__, "unencrypted key"),
])
def test_errors_name_their_variable(secured: dict[str, str], name: str, value: str, complaint: str) -> None:
    with pytest.raises(ValueError, match=f"HOLDFAST_{name}.*{complaint}"):
        Client.from_env({**secured, f"HOLDFAST_{name}": value})


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_files_as_editors_save_them(secured: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch,
                                    encoding: str, newline: str) -> None:
    async def ping() -> None:
        async with aio.Client.from_env(variables):
            pass

    monkeypatch.setenv("HOME", str(tmp_path))
    variables = dict(secured)
    for name in "HOLDFAST_TLS_CA", "HOLDFAST_TLS_CERT", "HOLDFAST_TLS_KEY":
        (tmp_path / name).write_text(Path(secured[name]).read_text(), encoding, newline=newline)
        variables[name] = f"~/{name}"
    asyncio.run(ping())


def test_concatenated_files_have_a_byte_order_mark_each(secured: dict[str, str], tmp_path: Path) -> None:
    pair = tmp_path / "pair.pem"
    pair.write_bytes(b"".join(Path(secured[f"HOLDFAST_TLS_{name}"]).read_text().encode("utf-8-sig")
                              for name in ("CERT", "KEY")))
    with Client.from_env({**secured, "HOLDFAST_TLS_CERT": str(pair), "HOLDFAST_TLS_KEY": str(pair)}) as client:
        client.ping()


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "latin-1"])
@pytest.mark.parametrize("name", ["SECRET_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY"])
def test_other_encodings_are_refused(secured: dict[str, str], tmp_path: Path, name: str, encoding: str) -> None:
    file = tmp_path / "file"
    file.write_text("é" if encoding == "latin-1" else "ASCII", encoding)
    with pytest.raises(ValueError, match=f"HOLDFAST_{name}: {file} .*save it as UTF-8"):
        Client.from_env({**secured, f"HOLDFAST_{name}": str(file)})


@pytest.mark.parametrize("name, command", [("TLS_CA", "x509"), ("TLS_CERT", "x509"), ("TLS_KEY", "pkey")])
def test_der_is_refused_with_its_conversion(secured: dict[str, str], tmp_path: Path, name: str, command: str) -> None:
    der = tmp_path / "der"
    subprocess.run(["openssl", command, "-in", secured[f"HOLDFAST_{name}"], "-outform", "DER", "-out", der], check=True)
    with pytest.raises(ValueError, match=f"HOLDFAST_{name}: {der} is not PEM.*openssl {command}"):
        Client.from_env({**secured, f"HOLDFAST_{name}": str(der)})


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_one_file_with_certificate_and_key_may_be_larger_than_a_pipe(secured: dict[str, str], tmp_path: Path,
                                                                     encoding: str) -> None:
    pair = tmp_path / "pair.pem"
    text = Path(secured["HOLDFAST_TLS_CERT"]).read_text() + Path(secured["HOLDFAST_TLS_KEY"]).read_text()
    pair.write_text(text + "# a comment\n" * 20000, encoding, newline="\r\n")
    with Client.from_env({**secured, "HOLDFAST_TLS_CERT": str(pair), "HOLDFAST_TLS_KEY": str(pair)}) as client:
        client.ping()


def test_tls_files_are_read_for_each_connection(secured: dict[str, str], tmp_path: Path) -> None:
    ca = shutil.copy(secured["HOLDFAST_TLS_CERT"], tmp_path / "ca.pem")
    client = Client.from_env({**secured, "HOLDFAST_TLS_CA": str(ca)})
    with pytest.raises(holdfast.Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
        client.ping()
    shutil.copy(secured["HOLDFAST_TLS_CA"], ca)
    with client:
        pass


def test_a_missing_client_certificate_is_named(secured: dict[str, str]) -> None:
    with pytest.raises(holdfast.Unavailable, match="CERTIFICATE_REQUIRED"):
        Client.from_env({**secured, "HOLDFAST_TLS_CERT": "", "HOLDFAST_TLS_KEY": ""}).ping()


def test_the_secret_is_read_for_each_connection(tmp_path: Path) -> None:
    access, secret = tmp_path / "access.yaml", tmp_path / "secret"
    access.write_text(f'clients:\n  jobs: {{secrets: ["sha256:{hashlib.sha256(b"hf_right").hexdigest()}"]}}\n')
    secret.write_text("hf_wrong")
    with start_node(tmp_path, "--access-file", str(access)) as node:
        client = Client.from_env({"HOLDFAST_ENDPOINTS": node.endpoints[0], "HOLDFAST_SECRET_FILE": str(secret)})
        with pytest.raises(holdfast.Refused, match="code 10"):
            client.ping()
        secret.write_text(" hf_right\r\n", "utf-8-sig")
        with client:
            secret.unlink()
            reconnect(client)
