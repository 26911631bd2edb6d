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
        ("API_TOKEN_STAGING={}", "c0ffee12" * 4),
        ("STRIPE_KEY_OLD={}", f"{'c0ffee12' * 4}.{RANDOM}"),
        ("<server><password>{}</password></server>", "tea pot"),
        ('<add key="ApiKey" value={} />', f'"{RANDOM[:12]}"'),
        ("- name: DB_PASSWORD\n  value: {}", "teapot"),
        ("kind: Secret\ndata:\n  dsn: {}", "dGVhcG90"),
        ("mysql -u root -p{} shop", "teapot"),
        ("Cookie: theme=dark; sid={}; a=1", RANDOM[:18]),
        ("GET /items?access_token={}&page=2", RANDOM[:18]),
        ("Server=db;Pwd={};Encrypt=true", "teapot"),
        ("The password for the staging box is {}.", "Winter-2026"),
        ("the wifi password is {}", "sunflower"),
        ("{} is my password", "Teapot77"),
        ("<name>fs.secret.key</name><value>{}</value>", RANDOM[:18]),
        ("API_KEY_FILE_UPLOAD={}", RANDOM[:18]),
        ("use {} as the token", "c0ffee12" * 4),
        ("try {}.", f"glpat-{RANDOM}.01.{RANDOM[:9]}"),
        ("the bot has {} now", f"M{RANDOM[:24]}.Ab3dE9.{RANDOM}"),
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
        "The password is wrong. The token is 5 minutes old, and the secret is in config.py",
        "TOKEN_URL=https://example.org/token PASSWORD_MIN_LENGTH=12 SECRET_FILE=/run/secrets/db1",
        "cache_key=c0ffee12c0ffee12c0ffee12 session=1b4e28ba-2fa1-41d2-883f-0016d3cca427",
        f'"integrity": "sha512-{RANDOM}==", mod v1.2.0 h1:{RANDOM}=',
        "connect(user=user, password=given), mkdir -p build2/out, docker run -p 8080:80 shop",
        "hf_hub_download, npm_config_registry, sk-learn-compatible-estimators, tokenizer=bert2base",
        "The password page is broken. Fix the password reset: OAuth2 users cannot log in",
        "password: 'Password is required', cookie = 'theme=dark'; let password = input;",
        "const apiKey = process.env.API_KEY; if (password === confirm) passed = 120;",
    ],
)
def test_code_and_prose_stay(text: str) -> None:
    assert scrub(text) == text
