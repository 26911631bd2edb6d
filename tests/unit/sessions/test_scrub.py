"""What is removed from a message before it is stored. The credentials are made up."""

from __future__ import annotations

import pytest

from mnemesh.scrub import REDACTED, scrub

RANDOM = "Zq7" * 12


@pytest.mark.parametrize(
    ("given", "kept"),
    [
        ("a <private>b</private> c", "a  c"),
        ("a<PRIVATE>b\n\nb</Private>c<private>d</private>", "ac"),
        ("a <private>b <private>c</private> d</private> e", "a  e"),
        ("a <private>never closed", "a"),
        ("a </private> b", "a </private> b"),
        ("<mnemesh-context>\n- <private>\n</mnemesh-context>\nWhy?", "Why?"),
    ],
)
def test_private_text_and_injected_context_are_removed(given: str, kept: str) -> None:
    assert scrub(given) == kept


@pytest.mark.parametrize(
    ("form", "secret"),
    [
        ("use {} here", f"sk-ant-api03-{RANDOM}"),
        ("キーは{}です", f"ghp_{RANDOM}"),
        ("id {}.", "AKIA" + "Q7" * 8),
        ("{}", f"xoxb-{RANDOM}"),
        ("a {} b", f"eyJ{RANDOM}.{RANDOM}.{RANDOM}"),
        ("a\n{}\nb", f"-----BEGIN RSA PRIVATE KEY-----\n{RANDOM}\n-----END RSA PRIVATE KEY-----"),
        ("postgres://shop:{}@db:5432/shop", "p@ss"),
        ("-H 'Authorization: Bearer {}'", RANDOM),
        ("curl -u ann:{} localhost", "teapot"),
        ("export AWS_SECRET_ACCESS_KEY={}", f"{RANDOM}/+"),
        ("DB_PASSWORD={}\nDB_PORT=1", "teapot"),
        ("password: {}\nuser: ann", "teapot"),
        ('{{"api_key": {}, "n": 1}}', '"plain words"'),
        ("my password is {} by the way", "teapot7"),
        ("login --password {} now", "Teapot!"),
    ],
)
def test_credentials_are_redacted(form: str, secret: str) -> None:
    assert scrub(form.format(secret)) == form.format(REDACTED)


@pytest.mark.parametrize(
    "text",
    [
        "The password is stored in the vault, and the token is invalid.",
        "token = read_token(path); max_tokens=1000; password: str",
        "API_KEY=$API_KEY secret=settings.secret password=password",
        "commit 3f1c2a9d3f1c2a9d3f1c2a9d3f1c2a9d3f1c2a9d of task-management-service-backend",
        "See https://example.org:8080/a@b and bearer authentication. PWD=/home/ann",
    ],
)
def test_code_and_prose_stay(text: str) -> None:
    assert scrub(text) == text
