"""The Go tests start nodes on this machine at the same time, so the ports of both must be kept apart."""

import random
import socket

import pytest
from conftest import reserved_ports


def test_the_port_of_another_tests_stopped_node_is_avoided(monkeypatch):
    with reserved_ports(1) as taken:
        choices, choose = [taken - 1], random.randrange
        monkeypatch.setattr(random, "randrange", lambda *bounds: choices.pop() if choices else choose(*bounds))
        with reserved_ports(3) as base:
            assert not choices and taken not in range(base, base + 3)


def test_a_reserved_port_cannot_be_claimed_but_can_be_used():
    with reserved_ports(3) as base:
        for port in range(base, base + 3):
            with pytest.raises(OSError), socket.socket(type=socket.SOCK_DGRAM) as claim:
                claim.bind(("127.0.0.1", port))
            socket.create_server(("127.0.0.1", port)).close()
