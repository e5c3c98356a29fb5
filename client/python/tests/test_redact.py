"""Errors about settings omit secrets."""

from pathlib import Path

import pytest

from holdfast import Client

SECRET = "hf_SECRET-_" + "a" * 35


def variables(name: str, value: str) -> dict[str, str]:
    return {"HOLDFAST_ENDPOINTS": "unused", f"HOLDFAST_{name}": value}


def complaint(name: str, value: str) -> str:
    """Return the error's message, after checking that not even a suppressed context has the secret."""
    with pytest.raises(ValueError, match=name) as caught:
        Client.from_env(variables(name, value))

    error: BaseException | None = caught.value
    while error:
        assert "SECRET-" not in str(error)
        error = error.__context__
    return str(caught.value)


@pytest.mark.parametrize("name", ["SECRET_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY"])
def test_contents_in_place_of_a_path(name: str) -> None:
    secrets = SECRET, SECRET + " \r\n", f'"{SECRET}"', f"'{SECRET}' # prod", f"/run/{SECRET}"
    for value in *secrets, "x\n-----BEGIN KEY-----\nSECRET-", "SECRET-/" * 32, "é" * 128:
        assert "give the path of a file" in complaint(name, value)
        Client.from_env(variables(name, value), secret=None, tls=False)


def test_paths_that_resemble_secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    directory = tmp_path / ("d" * 255)
    directory.mkdir()
    monkeypatch.chdir(directory)

    lookalike = "hf_" + "a" * 43
    for missing in "hf_missing", lookalike + "a", lookalike + "-1", "pdf" + lookalike, "my-" + lookalike, "a" * 255:
        assert missing in complaint("SECRET_FILE", missing)
    for existing in Path(SECRET), directory / "secret":
        existing.write_text("s")
        Client.from_env(variables("SECRET_FILE", str(existing)))


@pytest.mark.parametrize("inside", ["", ",", ";", " ", "@", "/", ":", "://"])
def test_passwords_in_endpoints(inside: str) -> None:
    endpoints = f"a,tcp://user:SECRET-{inside}SECRET-@b:1,c"
    assert "'...@b:1,c'" in complaint("ENDPOINTS", endpoints)
    with pytest.raises(ValueError, match=r"^endpoint '\.\.\.@b:1,c'"):
        Client(endpoints.split(","))
