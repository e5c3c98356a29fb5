"""The codec against the golden frames, and the validation of arguments."""

import re
import ssl
from datetime import timedelta

import pytest
from conftest import ROOT

import holdfast
from holdfast._core import options, wire

GOLDEN = {path.stem: bytes.fromhex(re.sub("#.*", "", path.read_text()))
          for path in sorted((ROOT / "wire/testdata/golden").glob("*.hex"))}
# The requests that this client sends.
NOT_SENT = "query|shorten|abandon|regrant|not_started"
REQUESTS = [name for name in GOLDEN if re.match(f"request_(?!{NOT_SENT})", name)]
# reply_hello is for version 1.
REPLIES = [name for name in GOLDEN if re.match("reply_(?!hello$)", name)]


def decode(data: bytes) -> list[wire.Reply]:
    return list(wire.Decoder().feed(data))


@pytest.mark.parametrize("name", REQUESTS)
def test_requests_match_the_golden_frames(name: str) -> None:
    """Each golden file has one field per line, which gives the arguments without the codec's own layouts."""
    lines = (ROOT / f"wire/testdata/golden/{name}.hex").read_text().splitlines()
    op, *fields, _ = [(bytes.fromhex(data), note.strip()) for data, _, note in (x.partition("#") for x in lines)
                      if data.strip()]
    is_text = re.compile(r'(key|value|label|secret) "').match
    header = [int.from_bytes(data) for data, note in fields if not is_text(note)]
    assert wire._encode(op[0], *header, text=b"".join(data for data, note in fields if is_text(note))) == GOLDEN[name]


def test_the_requests_of_jobs_have_their_fields_in_order() -> None:
    key, token = "jobs/ä".encode(), 0x0A0B0C0D0E0F10
    run = wire.encode_run(0x0102030405060708, key, b"v", wait_ms=3600000, lease_ms=60000, period_ms=600000,
                          call_ms=2570)
    assert run == GOLDEN["request_run"]
    # This client sends no delay with a success, and no exit code.
    success = wire.encode_success(2570, key, token, period_ms=600000, call_ms=300000, age_ms=2570)
    assert success == GOLDEN["request_success"].replace((15000).to_bytes(4), bytes(4))
    report = wire.encode_report(2570, key, token, wire.Result.FAILED, delay_ms=300000)
    assert report == GOLDEN["request_report"].replace(b"\1\x0a\2", b"\1\0\2")


def test_replies_decode_however_the_stream_is_split() -> None:
    stream, decoder = b"".join(GOLDEN[name] for name in REPLIES), wire.Decoder()
    whole = decode(stream)
    assert [reply.op for reply in whole] == [chr(GOLDEN[name][0]) for name in REPLIES]
    assert [reply for byte in stream for reply in decoder.feed(bytes([byte]))] == whole
    for name in REPLIES:
        assert not any(decode(GOLDEN[name][:length]) for length in range(len(GOLDEN[name])))


def test_reply_fields() -> None:
    granted, view = decode(GOLDEN["reply_granted"] + GOLDEN["reply_view"])
    assert (granted.waited_ms, granted.slot) == (2570, 9)
    assert (view.epoch, view.node, view.spread_ms, view.revision, view.role) == (2570, 72623859790382856, 1290, 2, 0)
    assert decode(GOLDEN["reply_done"]) == [
        wire.Done(0x0102030405060708, remaining_ms=10000, call_ms=300000, age_ms=2570, label="web1")]
    assert decode(GOLDEN["reply_moved"])[0].address == "n2.example:7430"
    assert decode(GOLDEN["reply_refused_session"]) == [wire.Refused(code=5, owner=0, reason="")]
    assert decode(GOLDEN["reply_holders"])[0].holders == (
        holdfast.Holder(2826896153644816, 72623859790382856, 9, 10, 10.0, True, "web1", "db1:5432"),)


@pytest.mark.parametrize("data", [
    b"Z", b"T" + bytes(9), b"A" + bytes(20) + b"\n", b"G" + bytes(24) + b"\n", b"E" + bytes(9) + b"\n",
    b"H\2" + bytes(8) + b"\n", b"I" + bytes(25) + b"\n", b"M" + bytes(8) + b"\xff\n", b"M" + bytes(8) + b"x" * 513,
    b"O" + bytes(32) + b"[]\n", *(b"O" + b"\1" * 32 + page + b"\n" for page in (b"", b"{}", b"[{}]", b"[" * 9000)),
    b"V" + bytes(30) + b"\n",
], ids=lambda data: repr(data[:1] + data[-3:]))
def test_invalid_replies(data: bytes) -> None:
    with pytest.raises(wire.ProtocolError):
        decode(data)


@pytest.mark.parametrize("typed, expected", [
    ("db", "db:7420"), (" db:1 \r\n", "db:1"), ("TCP://db:1/", "db:1"), (":1", "localhost:1"), ("::1", "[::1]:7420"),
    ("[::1]", "[::1]:7420"), ("[::1]:9", "[::1]:9"), ("a, b:2,a,", "a:7420 b:2"), (["a,b:2", "c:3"], "a:7420 b:2 c:3"),
])
def test_endpoints(typed: str, expected: str) -> None:
    assert options.endpoints(typed) == expected.split()


@pytest.mark.parametrize("typed", ["", "http://db", "7420", "db:0", "db:x", "db/path", "::1:7420", "1.2.3", "[::1"])
def test_invalid_endpoints(typed: str) -> None:
    with pytest.raises(ValueError, match="10.0.0.1:7420"):
        holdfast.Client(typed)


@pytest.mark.parametrize("given", [
    {"key": ""}, {"key": "a\nb"}, {"key": "ä" * 257}, {"key": "\ud800"}, {"key": b"k"}, {"wait": -1}, {"wait": "30s"},
    {"wait": float("nan")}, {"lease": 0.5}, {"lease": timedelta(days=2)}, {"limit": 0}, {"shared": True, "limit": 2},
    {"value": "\n"}, {"at_least": -1}, {"timeout": 1}, {"on_lost": 1}, {"grace": 15},
], ids=lambda given: next(iter(given)))
def test_invalid_options_are_named(given: dict[str, object]) -> None:
    with pytest.raises((ValueError, TypeError), match=next(iter(given))):
        holdfast.Client("127.0.0.1:1").acquire(**{"key": "k", **given})


def test_tls_must_verify_host_names() -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    with pytest.raises(ValueError, match="host names"):
        holdfast.Client("127.0.0.1:1", tls=context)
