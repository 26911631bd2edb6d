"""A record that cannot be verified holds the saved number of a pull, not the pull."""

from __future__ import annotations

from gossip.cores.skipped import MAX_REASONS, MAX_RECORDS, SkippedRecords

P, Q = b"p" * 16, b"q" * 16


def test_a_pull_goes_on_after_a_skipped_record_and_can_start_before_it_again() -> None:
    skipped = SkippedRecords()
    assert skipped.advance(P, 10, verified=True)
    assert not skipped.advance(P, 20, verified=False)
    assert not skipped.advance(P, 30, verified=True)
    assert skipped.advance(Q, 30, verified=True)
    assert (skipped.position(P, 10), skipped.position(Q, 30)) == (30, 30)
    assert skipped.retry_unverified()
    assert not skipped.advance(P, 40, verified=True)  # a pull that is under way
    assert skipped.waits(P)
    assert skipped.position(P, 10) == 10
    assert not skipped.retry_unverified()


def test_a_peer_that_invents_reasons_does_not_fill_the_status() -> None:
    skipped = SkippedRecords()
    for number in range(MAX_RECORDS):
        skipped.add(number.to_bytes(32, "big"), f"see evil.example/{number}")
    skipped.add(b"a", "void")
    skipped.add(b"b", "void")
    assert len(skipped.reasons) == MAX_REASONS
    assert skipped.reasons["void"] == 2


def test_the_latest_skipped_records_are_counted_by_reason() -> None:
    skipped = SkippedRecords()
    for number in range(MAX_RECORDS + 5):
        skipped.add(number.to_bytes(32, "big"), "void")
    skipped.add(b"a", "malformed")
    skipped.add(b"b", "malformed")
    skipped.settle(b"b")
    assert skipped.reasons == {"malformed": 1, "void": MAX_RECORDS - 2}
