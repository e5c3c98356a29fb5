"""The requests of once and of listed jobs, on the fake clock and network."""

import struct
from datetime import timedelta

import pytest
from test_orphans import Leader

import holdfast
from holdfast._core import wire
from holdfast._core.acquire import Acquire
from holdfast._core.lease import Lease, release_all
from holdfast._core.listing import Skipped
from holdfast._core.options import Spec
from holdfast._core.scheduler import Task
from holdfast._core.wire import Result


class JobLeader(Leader):
    """A leader with one call of a job."""

    def __init__(self, **options: float) -> None:
        super().__init__()
        self.call = Acquire(self.engine, [b"k"], Spec(**({"period": 600, "lease": 3} if not options else options)))
        self.call.group.job = "a function"
        self.engine.start(self.call.task)
        self.advance()

    def start_job(self) -> Lease:
        self.reply("G", 7, 0, 0)
        self.call.deliver()
        return self.call.leases[0]

    def end_job(self, raised: BaseException | None = None) -> Task[None]:
        self.call.leases[0].end_job(raised)
        task = self.engine.start(Task(release_all(self.engine, self.call.leases)))
        self.advance()
        return task

    def latest(self, op: str) -> tuple[int, ...]:
        return [header for each, header in self.requests if each == op][-1]

    def respond(self, seconds: float, **replies: str) -> None:
        """Answer each request of those kinds with a reply that has no fields but zeros."""
        end = self.time + seconds
        while self.time < end:
            self.advance(0.05)
            for request in list(self.session.pending.values()):
                if reply := replies.get(request.op.decode()):
                    fields = {"D": 3, "S": 4}.get(reply, 0)
                    self.answer(request.owner, reply, *[0] * fields)
        self.advance()

    def refuse(self, code: int) -> None:
        self.session.received(struct.pack(">cBQ", b"E", code, list(self.session.pending)[-1]) + b"the reason\n")
        self.advance()

    def reported(self) -> Result:
        return Result(self.latest("J")[3] - wire.FLAG_SCHEDULED)


@pytest.mark.parametrize("options, wait", [
    ({}, 3600), ({"lease": 7200}, 3600), ({"at_most": 900}, 3600), ({"at_most": 3600, "lease": 60}, 10980),
    ({"at_most": float("inf")}, 86400), ({"wait": 0}, 0),
])
def test_the_default_wait(options: dict[str, float], wait: float) -> None:
    assert Spec(period=600, **options).wait == wait


@pytest.mark.parametrize("period, sent", [(1.0001, 1001), (4.03, 4030), (timedelta(days=1), 86_400_000)])
def test_the_period_is_rounded_up(period: float, sent: int) -> None:
    assert JobLeader(period=period).latest("Y")[2] == sent


@pytest.mark.parametrize("answer, error", [("done", Skipped), ("unknown", holdfast.UnknownRun),
                                           ("busy", holdfast.Indeterminate)])
def test_an_answer_after_an_indeterminate_attempt(answer: str, error: type) -> None:
    leader = JobLeader()
    orphan = leader.latest("Y")[4]
    leader.advance(2)
    leader.hang_up()
    leader.respond(0.5, F="S")
    wait_ms, _, _, call_ms, owner, _ = leader.latest("Y")
    assert call_ms >= 2000 and wait_ms + call_ms == pytest.approx(3600_000, abs=1) and owner != orphan

    match answer:
        case "done":
            leader.reply("D", 1, 1, 1)
        case "unknown":
            leader.refuse(17)
        case "busy":
            leader.reply("B")
    assert type(leader.call.task.error) is error

    leader.advance(0.1)
    leader.reply("S", 9, orphan, 1000, 0)
    assert leader.latest("J")[2] == 9 and leader.reported() is Result.NOT_STARTED


def skip(leader: Leader, *, call_ms: int, age_ms: int, waited: float = 0, period: float = 600) -> None:
    """Make a call of once, and answer after a wait that another call has completed the job."""
    call = leader.acquire(period=period)
    leader.advance(waited)
    leader.reply("D", 1, call_ms, age_ms)
    assert type(call.task.error) is Skipped


@pytest.mark.parametrize("period, call_ms, age_ms, waited, warning", [
    pytest.param(600, 600_000, 590_000, 0, "600 s earlier, so if this is the next scheduled run", id="next tick"),
    pytest.param(600, 540_000, 1000, 0, "540 s earlier, so", id="nine tenths"),
    pytest.param(600, 539_999, 1000, 0, None, id="below nine tenths"),
    pytest.param(600, 600_999, 1000, 0, "600 s earlier, so", id="truncated in the text"),
    pytest.param(2, 1999, 1000, 0, None, id="truncated before the comparison"),
    pytest.param(2, 2000, 1000, 0, "2 s earlier, so", id="short period"),
    pytest.param(600, 700_000, 0, 100, "600 s earlier, and succeeded only while this one waited", id="overlong run"),
    pytest.param(600, 700_000, 100_000, 100, "600 s earlier, so", id="success before the wait"),
    pytest.param(600, 300, 100, 0, None, id="same tick"),
    pytest.param(600, 900_300, 0, 900, None, id="same tick after a long wait"),
    pytest.param(600, 1000, 0, 900, None, id="earlier than the call that succeeded"),
    pytest.param(600, 0, 599_000, 0, None, id="unknown start"),
])
def test_a_skip_warns_if_it_is_probably_the_next_tick(caplog: pytest.LogCaptureFixture, period: float, call_ms: int,
                                                      age_ms: int, waited: float, warning: str | None) -> None:
    skip(Leader(), period=period, call_ms=call_ms, age_ms=age_ms, waited=waited)
    assert [record.levelname for record in caplog.records] == (["WARNING"] if warning else [])
    if warning:
        assert "the job 'k'" in caplog.text and f"that run was due {warning}" in caplog.text


def test_each_client_warns_of_a_skip_once_a_minute(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    leader = Leader()
    skip(leader, call_ms=300, age_ms=100)  # an ordinary skip does not use up the warning
    for pause in 1, 30, 29, 1, 59:
        leader.advance(pause)
        skip(leader, call_ms=600_000, age_ms=1000)
    skip(Leader(), call_ms=600_000, age_ms=1000)

    levels = [record.levelname for record in caplog.records if "skipped the job" in record.message]
    assert levels == ["INFO", "WARNING", "INFO", "INFO", "WARNING", "INFO", "WARNING"]


def test_a_grant_that_no_function_used_is_reported_as_not_started() -> None:
    leader = JobLeader()
    leader.engine.cancel(leader.call.task)
    leader.advance()
    leader.reply("G", 7, 0, 0)
    assert leader.ops == "YCJ" and leader.reported() is Result.NOT_STARTED


def test_a_listed_job_sends_no_period_and_reports_its_result() -> None:
    leader = JobLeader(at_least=60, listed=True)
    leader.start_job()
    leader.advance(1)
    leader.end_job()
    assert leader.ops == "YJ" and leader.latest("Y")[1:3] == (60000, 0)
    assert leader.latest("J")[0] == 59000 and leader.reported() is Result.SUCCEEDED


@pytest.mark.parametrize("events, result, error", [
    ("maximum cancel", Result.OVERRAN, "maximum hold"), ("outage maximum", Result.OVERRAN, "not renewed"),
    ("outage cancel", Result.LOST, "not renewed"), ("told", Result.LOST, "told to stop"),
    ("cancel", Result.STOPPED, "cancelled"), ("cancel raise", Result.STOPPED, None),
    ("interrupt", Result.STOPPED, None), ("outage raise", Result.LOST, None), ("raise", Result.FAILED, None),
    ("untold", Result.SUCCEEDED, None),
])
def test_the_first_result_that_applies(events: str, result: Result, error: str | None) -> None:
    leader = JobLeader(period=600, lease=3, at_most=20)
    lease = leader.start_job()
    raised = None
    for event in events.split():
        match event:
            case "maximum":
                leader.respond(20, K="K")
            case "outage":
                leader.advance(4)
            case "told" | "untold":
                leader.advance(2.5)
                assert event == "untold" or lease.expiring()
                leader.respond(0.1, K="K")
            case "cancel":
                leader.call.group.listing.is_cancelled = lambda: True
            case "interrupt":
                raised = KeyboardInterrupt()
            case "raise":
                raised = ValueError()

    no_success = lease.end_job(raised)
    assert lease.grant.result is result
    assert error in str(no_success) if error else no_success is None


def test_a_success_outlasts_an_outage_the_lease_and_the_maximum_hold(caplog: pytest.LogCaptureFixture) -> None:
    leader = JobLeader(period=600, lease=3, at_most=5)
    leader.start_job()
    leader.advance(0.5)
    leader.fail()
    recording = leader.end_job()
    leader.advance(100)
    leader.down = False
    leader.respond(10, K="K", Z="B")
    assert 9 <= leader.ops.count("K") <= 11 and 25 <= leader.ops.count("Z") <= 40 and not recording.done

    leader.respond(0.4, K="K", Z="D")
    assert recording.done and recording.error is None
    *_, period_ms, call_ms, age_ms = leader.latest("Z")
    assert period_ms == 600_000 and age_ms == pytest.approx(110_000, abs=600)
    assert call_ms - age_ms == pytest.approx(500, abs=1)
    warning, = caplog.messages
    assert "trying for up to 3600 s" in warning

    leader.requests.clear()
    leader.advance(10)
    assert not leader.requests


@pytest.mark.parametrize("before, lost", [("nothing", True), ("retry", False), ("deadline", False)])
def test_only_a_prompt_done_shows_a_broken_lock(before: str, lost: bool) -> None:
    leader = JobLeader()
    leader.start_job()
    if before == "deadline":
        leader.fail()
    recording = leader.end_job()
    if before == "retry":
        leader.hang_up()
    elif before == "deadline":
        leader.advance(3)
        leader.down = False
    leader.respond(2, Z="D", K="N")
    assert recording.done
    assert "success is recorded" in str(recording.error) if lost else recording.error is None
    assert isinstance(recording.error, holdfast.LockLost) == lost


@pytest.mark.parametrize("fault, cause", [
    ("not held", "both ended"), ("refused", "the reason"), ("busy", "gave up after 60 s"),
    ("interrupt", "cancelled"), ("token", "cancelled"), ("close", "closed"),
])
def test_a_success_that_is_not_recorded_is_an_error_and_releases_the_key(fault: str, cause: str) -> None:
    leader = JobLeader(period=600, wait=1)
    leader.start_job()
    recording = leader.end_job()
    match fault:
        case "not held":
            leader.reply("N")
        case "refused":
            leader.refuse(1)
        case "busy":
            leader.respond(59.5, K="K", Z="B")
            assert not recording.done
        case "interrupt":
            leader.engine.interrupt(recording)
        case "token":
            leader.call.group.listing.is_cancelled = lambda: True
        case "close":
            leader.close_client()
    leader.respond(1, K="K", Z="B", J="R")
    assert type(recording.error) is holdfast.NotRecorded
    assert "succeeded but may run again" in str(recording.error) and cause in str(recording.error)
    assert leader.reported() is Result.SUCCEEDED


def test_a_success_is_not_sent_to_an_old_leader() -> None:
    leader = JobLeader()
    leader.start_job()
    leader.revision = 3
    leader.hang_up()
    recording = leader.end_job()
    leader.advance(1)
    assert type(recording.error) is holdfast.NotRecorded and "upgrade" in str(recording.error)
    assert leader.ops == "Y"


def test_the_attempt_in_progress_survives_a_cancellation() -> None:
    leader = JobLeader()
    leader.start_job()
    recording = leader.end_job()
    leader.engine.interrupt(recording)
    leader.advance(0.5)
    leader.reply("R")
    assert recording.done and recording.error is None and leader.ops == "YZ"


def test_a_release_by_closing_does_not_pass_for_a_recording() -> None:
    leader = JobLeader()
    lease = leader.start_job()
    lease.end_job(None)
    leader.engine.start(Task(leader.engine.close(release=True)))
    leader.advance()
    assert type(leader.end_job().error) is holdfast.NotRecorded
