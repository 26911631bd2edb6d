"""A program opens its workspace, shares or forgets something, and exits at once."""

import pytest

import mnemesh
from ops.mesh.mesh_run import wait_until
from tests.support.node_pair import ARRIVAL_S, CHICKEN, SOUP, pair

__all__ = ["pair"]

pytestmark = pytest.mark.e2e


def test_a_running_peer_gets_the_last_changes_of_a_program(pair):
    server, laptop = pair

    def copies():
        with mnemesh.BlockingClient(server.workspace, agent="ann") as reader:
            return {each.content for each in reader.list().memories} & {CHICKEN, SOUP}

    with mnemesh.BlockingClient(laptop.workspace, agent="dan") as writer:
        old = writer.remember(CHICKEN)
    wait_until(lambda: copies() == {CHICKEN}, ARRIVAL_S, "the first copy")
    laptop.stop()

    with mnemesh.open(laptop.workspace, agent="dan") as job:
        job.forget(old.id)
        job.remember(SOUP)

    wait_until(lambda: copies() == {SOUP}, ARRIVAL_S, "the changes of the program")
