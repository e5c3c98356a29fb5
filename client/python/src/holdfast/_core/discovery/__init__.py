"""Decides how the client finds the leader: a state machine without I/O, tasks or a clock.

The connector reports events to a Finder, and after each one carries out its plan. A Finder affects only how soon the
leader is found and at what cost, never which node is trusted. PROTOCOL.md explains the rules: search, backoff, spare,
balancer, members, listen, refill and last-known-addresses. All official clients have this state machine, with the same
names.

Invariant: the size of the fleet delays only the members, and work for which no caller is in a hurry.
"""

from .addresses import INTERVAL, IP, Address, Session, Target
from .finder import Finder, Plan, Status

__all__ = ["INTERVAL", "IP", "Address", "Finder", "Plan", "Session", "Status", "Target"]
