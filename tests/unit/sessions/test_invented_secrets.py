"""The filter for credentials misses few invented secrets, and removes little from ordinary text.

`pytest -s` prints the figures of `docs/performance.md`.
"""

from __future__ import annotations

import base64
import random
import sysconfig
import uuid
from collections import Counter
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from re import _parser
from typing import Any, Final

import pytest

from mnemesh.credentials import REDACTED, without_credentials
from node.contexts.secret_texts import has_secret

SAMPLES: Final = 20
PACKAGES: Final = ("httpx", "starlette", "uvicorn", "asyncpg", "mcp", "huggingface_hub", "rich")
_B62, _URL, _HEX = "[A-Za-z0-9]", "[A-Za-z0-9_-]", "[0-9a-f]"
KEYS: Final = (
    *(f"sk-ant-api03-{_URL}{{93}}AA", f"sk-proj-{_URL}{{120}}", f"sk-{_HEX}{{32}}"),
    *(f"gh[pos]_{_B62}{{36}}", f"github_pat_{_B62}{{22}}_{_B62}{{59}}", f"glpat-{_URL}{{20}}"),
    *(rf"glpat-{_URL}{{30}}\.01\.[a-z0-9]{{9}}", f"xoxb-[0-9]{{12}}-[0-9]{{13}}-{_B62}{{24}}"),
    *("AKIA[A-Z2-7]{16}", "[A-Za-z0-9+/]{40}", f"AIza{_URL}{{35}}", rf"ya29\.{_URL}{{90}}"),
    *(f"sk_live_{_B62}{{24}}", rf"SG\.{_URL}{{22}}\.{_URL}{{43}}", "hf_[A-Za-z]{34}"),
    *(f"npm_{_B62}{{36}}", f"pypi-AgEI{_URL}{{80}}", f"dckr_pat_{_URL}{{27}}", f"SK{_HEX}{{32}}"),
    *(rf"hvs\.{_URL}{{90}}", f"dop_v1_{_HEX}{{64}}", f"[0-9]{{10}}:AA{_URL}{{33}}"),
    *(
        rf"eyJ{_URL}{{30}}\.eyJ{_URL}{{60}}\.{_URL}{{43}}",
        rf"M{_B62}{{25}}\.{_URL}{{6}}\.{_URL}{{38}}",
    ),
    *(f"{_B62}{{3}}8Q~{_URL}{{34}}", "[A-Za-z0-9+/]{86}==", f"{_B62}{{40}}"),
)
"""Formats that should be found without a name beside them."""
TOKENS: Final = (
    *(f"{_HEX}{{32}}", f"{_B62}{{24}}", "[a-z0-9]{20}", rf"{_HEX}{{32}}\.{_B62}{{16}}"),
    f"{_HEX}{{8}}-{_HEX}{{4}}-{_HEX}{{4}}-{_HEX}{{4}}-{_HEX}{{12}}",
)
PASSWORDS: Final = (
    "(Winter|Heron|Teapot|Fjord)[0-9]{2,4}!?",
    "(maple|otter|quartz)-(river|lamp|cloud)-(stone|piano)[0-9]",
    f"{_B62}{{5}}[0-9][!#%]{_B62}{{7}}",
)
TOKEN_PLACES: Final = (
    *("API_TOKEN_STAGING={}", "export STRIPE_KEY_PROD='{}'", '"clientSecretOld": "{}",'),
    *("  api-key: {}", "<ApiKey>{}</ApiKey>", '<add key="AuthToken" value="{}" />'),
    *("deploy --auth-token {} --wait", "tool --api-key={}", "Cookie: lang=en; sid={}; x=1"),
    *("Set-Cookie: _app_session={}; HttpOnly", "curl -H 'X-Api-Key: {}' localhost"),
    *("Authorization: Bearer {}", "GET /v1/items?access_token={}&page=2", "ENV NPM_TOKEN {}"),
    *("The token for staging is {}.", "use {} as the api key", "here is my API key: {}"),
    *("- name: SERVICE_TOKEN\n  value: {}", 'os.environ["APP_SECRET"] = "{}"'),
    *("aws configure set aws_secret_access_key {}", "try the token {} instead"),
)
PASSWORD_PLACES: Final = (
    *("DB_PASSWORD_REPLICA={}", "spring.datasource.password={}", "  password: {}"),
    *("<password>{}</password>", '<user name="ann" password="{}"/>', 'password: str = "{}"'),
    *("mysql -u root -p{} shop", "docker login -u ann -p {}", "sshpass -p '{}' ssh db"),
    *("redis-cli -h db -a {} ping", "psql --password {}", "curl -u ann:{} localhost"),
    *("postgres://shop:{}@db/shop", "Server=db;Password={};Encrypt=true"),
    *("CREATE USER ann WITH PASSWORD '{}';", "ALTER USER ann IDENTIFIED BY '{}';"),
    *("The password for the staging database is {}.", "I changed the admin password to {}"),
    *("log in as ann with password {} and retry", "das Passwort lautet {}", "pw: {}"),
    *("define('DB_PASSWORD', '{}');", 'source.setPassword("{}");', "**Password:** {}"),
)
SENTENCES: Final = (
    *("Пароль от базы: {}", "{} — это пароль от базы", "Войди с паролем {} и проверь"),
    *("Пароль до бази даних - {}", "{} ist das Passwort", "Das Datenbankpasswort lautet {}"),
    *("Das Passwort für server01 ist {}", "Ich habe das Kennwort auf {} geändert"),
    *("Le mot de passe du serveur de test : {}", "mdp admin : {}", "Usa {} como contraseña"),
    *("La clave de la base de datos es {}", "A senha do banco é {}", "DB_HASLO={}"),
    *("La password del database è {}", "Het wachtwoord van de database is {}"),
    *("Hasło do bazy danych to {}", "Heslo k databázi je {}", "Lösenordet till databasen är {}"),
    *("Tietokannan salasana on {}", "Az adatbázis jelszava {}", "İşte veritabanı şifresi {}"),
    *("Kata sandi basis data adalah {}", "Mật khẩu cơ sở dữ liệu là {}"),
    *("Ο κωδικός της βάσης είναι {}", "הסיסמה של השרת היא {}", "كلمة المرور للخادم هي {}"),
    *("डेटाबेस का पासवर्ड {} है", "รหัสผ่านฐานข้อมูลคือ{}ครับ", "데이터베이스 비밀번호는 {}입니다"),
    *(
        "資料庫的密碼改成{}了",
        "{}是数据库的密码",
        "パスワードを{}に変更しました",
        "{}がパスワードです",
    ),
    *("Password (staging): {}", "admin password -> {}", "{} is the staging db admin password"),
    *("Пароль от тестовой базы:\n{}", "The password Ann gave me yesterday is {}"),
    *("here is my password\n{}", "my password is ({})", "The password of my account is {}"),
    *("I forgot my login, and the password for that user is {}", "I set my password, it is {}"),
    *("Password (email): {}", "Passwort E-Mail: {}", "Mein Passwort fürs Konto ist {}"),
    *("La password dell'account è {}", "docker login -u ann registry.example.org -p {}"),
)
LOG_LINES: Final = (
    "commit {sha} Merge pull request #{n} from acme/fix-token-refresh",
    "INFO request_id={uuid} user={n} path=/api/tokens/{uuid} status=200",
    "WARN password authentication failed for user app, token expired at 2026-03-0{d}T10:00:00Z",
    "DEBUG cache_key={md5} idempotency_key={uuid} prompt_tokens={n} max_tokens=4096",
    '"integrity": "sha512-{b64}",',
    "example.org/text v0.{d}.0 h1:{b32}",
    "image: shop@sha256:{sha}{md5}",
    "Key (id)=({uuid}) already exists; the session id is {uuid}",
    "FAILED tests/auth/test_password_reset.py::test_token_is_single_use[{n}] - KeyError: 'secret'",
    "ED25519 key fingerprint is SHA256:{b32}",
    "{n} passed in {d}.2s; TOKEN_TTL={n} PASSWORD_MIN_LENGTH=12 SECRET_FILE=/run/secrets/db{d}",
    "see https://docs.example.org/document/d/{b62}/edit for the key rotation",
)


@pytest.mark.parametrize(
    ("cases", "most_missed"),
    [
        pytest.param([*product(["try {} again"], KEYS)], 0.01, id="keys"),
        pytest.param(
            [*product(TOKEN_PLACES, TOKENS), *product(PASSWORD_PLACES, PASSWORDS)],
            0.002,
            id="beside a name",
        ),
    ],
)
def test_few_secrets_stay(cases: list[tuple[str, str]], most_missed: float) -> None:
    rng, missed = random.Random(0), Counter()
    for place, form in cases * SAMPLES:
        secret = invent(form, rng)
        missed[place, form] += secret[-8:] in without_credentials(place.format(secret))
    print(f"{missed.total()} of {len(cases) * SAMPLES} missed")
    assert missed.total() <= most_missed * len(cases) * SAMPLES, +missed


@pytest.mark.slow
def test_nothing_is_removed_from_logs_with_hashes_and_ids() -> None:
    assert [line for line in _logs(random.Random(0)) if without_credentials(line) != line] == []


@pytest.mark.slow
def test_little_is_removed_from_source_code() -> None:
    lines = removals = 0
    for text in _code():
        lines += text.count("\n")
        removals += without_credentials(text).count(REDACTED)
    print(f"{removals} removals in {lines} lines")
    assert lines > 100_000
    assert removals <= lines / 5_000


def invent(pattern: str, rng: random.Random) -> str:
    """A random text that matches a regular expression."""
    return _text(_parser.parse(pattern), rng)


def _text(parts: Any, rng: random.Random) -> str:
    text = ""
    for operation, given in parts:
        kind = str(operation)
        if kind == "LITERAL":
            text += chr(given)
        elif kind == "IN":
            text += rng.choice("".join(_characters(*each) for each in given))
        elif kind == "BRANCH":
            text += _text(rng.choice(given[1]), rng)
        elif kind == "SUBPATTERN":
            text += _text(given[3], rng)
        elif kind.endswith("_REPEAT"):
            least, most, inner = given
            count = rng.randint(least, most)
            text += "".join(_text(inner, rng) for _ in range(count))
    return text


def _characters(operation: Any, given: Any) -> str:
    if str(operation) == "LITERAL":
        return chr(given)
    return "".join(map(chr, range(given[0], given[1] + 1)))


def _code() -> Iterator[str]:
    library, packages = Path(sysconfig.get_path("stdlib")), Path(sysconfig.get_path("purelib"))
    files = [*library.glob("*.py")]
    files += [file for name in ("http", "urllib", "email") for file in library.glob(f"{name}/*.py")]
    files += [file for name in PACKAGES for file in packages.glob(f"{name}/**/*.py")]
    return (file.read_text(encoding="utf-8", errors="replace") for file in sorted(files))


def _logs(rng: random.Random) -> Iterator[str]:
    for line in LOG_LINES * 200:
        values = {
            "sha": rng.randbytes(20).hex(),
            "md5": rng.randbytes(16).hex(),
            "uuid": uuid.UUID(bytes=rng.randbytes(16), version=4),
            "b64": base64.b64encode(rng.randbytes(64)).decode(),
            "b32": base64.b64encode(rng.randbytes(32)).decode(),
            "b62": invent(f"{_URL}{{44}}", rng),
        }
        yield line.format(n=rng.randrange(9_999), d=rng.randrange(1, 10), **values) + "\n"


@pytest.mark.parametrize("before", ["é😀", "İ" * 30])
def test_other_scripts_do_not_shift_what_is_removed(before: str) -> None:
    text = f"{before} PASSWORD=hunter2 and ghp_{'a1B' * 12} end"
    assert without_credentials(text) == f"{before} PASSWORD={REDACTED} and {REDACTED} end"


def test_a_short_code_is_found_as_far_from_its_label_as_it_may_stand() -> None:
    assert has_secret(f"Here is my security code{' ' * 25}123")
    assert not has_secret(f"Here is my security code{' ' * 26}123")


@pytest.mark.parametrize("place", SENTENCES)
@pytest.mark.parametrize("password", ["Otter41Lantern", "Winter2026!", "x7#kQ9vLp2"])
def test_a_password_is_found_in_any_language_and_order(place: str, password: str) -> None:
    assert without_credentials(place.format(password)) == place.format(REDACTED)


@pytest.mark.parametrize(
    ("place", "password"),
    [
        ("Пароль от базы: {}", "swordfish"),
        ("Пароль от базы: {}", "Выдра2026"),
        ("Passwort für die Datenbank: {}", "Sonnenblume"),
        ("Hasło do bazy to {}", "83920174"),
        ("数据库密码为{}，请保密", "hunter2"),
        ("{} ist das Passwort", "hunter2"),
        ("wifi password: {}", '"Hockey Mom 2019"'),
        ("credentials: {}", '"admin Sunfl0wer88"'),
        ("TOKEN={}", "mylongvalue"),
        ("token = {}", '"correct horse battery"'),
        ("Password and username: {} / ann", "Sunfl0wer88"),
        ("password: {}", "$1234"),
    ],
)
def test_a_plain_password_is_found_where_the_sentence_points(place: str, password: str) -> None:
    assert without_credentials(place.format(password)) == place.format(REDACTED)


@pytest.mark.parametrize(
    "text",
    [
        "Das Passwort für server01 habe ich vergessen.",
        "Пароль хранится в базе как хеш: bcrypt",
        "Пароль от базы лежит в файле .env.local, поле DB_PASSWORD",
        "密码使用 AES-256 加密，长度至少为 12 位",
        "パスワードは必須です。Python3 で確認します",
        "La clave primaria es user_id y la palabra clave: async",
        "La parola chiave: return",
        "Ele desenha: casas",
        "SENHA_MIN_LENGTH=12 HASLO_FILE=/run/secrets/db1",
        "비밀번호는 argon2id 로 저장합니다",
        "Password reset for the admin: implemented",
        "Le mot de passe est trop court. Ubuntu24 le refuse.",
        "密码重置功能在iPhone15上失败",
        "Passwort vergessen funktioniert auf Windows11 nicht, siehe PR#482",
        "I forgot my password and my username is ann1987",
        "I forgot my password, my username is Ann1987",
        "Password reset ticket is INC0012345",
        "Mein Passwort funktioniert nicht, Bestellnummer ist DE-4482913",
        "Я забыл пароль, мой логин: ivan1987",
        "Olvidé mi contraseña y mi usuario es ana1987",
        "Ο κωδικός παραγγελίας είναι GR4482913",
        "My password was fine yesterday. Now my password is stolen.",
        "My password is working! Thanks for the password manager!",
        "Ich habe mein Passwort vergessen, Hilfe!",
        "1. **Password Hashing**: use a slow hash.\n2. **Check your password manager**",
        "I forgot my password\nThanks!",
        "I changed my password in Office365 on my iPhone15Pro, behind a Fritz!Box",
        "The password check lives in AuthV2Service",
        "Reset my password please\nAnnaBerg1992",
        "user.password = hashed",
        '{"password": "Password must be at least 8 characters"}',
    ],
)
def test_talk_about_passwords_stays(text: str) -> None:
    assert without_credentials(text) == text


@pytest.mark.parametrize(
    "text",
    [
        'Pat: "I will bring the cake tomorrow"',
        "CREDENTIALS: Registered nurse since 2010",
        "Rent PW: $450",
        "annual_pass_adult = 100",
        'fetch(url, { credentials: "same-origin" })',
        "SyntaxError: Unexpected token: 'function'",
        "after login run mkdir -p build/out",
        "On the first login I run docker run -p 8080:80 nginx",
        "docker run --name mongo -p 27017:27017 mongo",
        "See docs.example.org/sheets/d/1BxiKVt0XRB5nFMdKvCdBZjgmUUqptlbs74OgvE2upms/edit",
        "https://video.example/playlist?list=PLrAXtmEqZgOeiKm4sgNOknGvNjby9efdf",
        "Send it to 1A2zQ1eP5QGefi2DMPTfTL5SLmv7DivgNb",
        "The call toolu_01H7xjxYSunGR7kMwPDzgH5T failed for price_1MoBy5LkdIwHu7ixZhnatTbH",
        'if (pem.startsWith("-----BEGIN PRIVATE KEY-----")) {\n  loadPrivateKeyFromString(pem);\n}',
        "My key starts with -----BEGIN OPENSSH PRIVATE KEY----- but the server wants RSA. Why?",
        "Include the `-----BEGIN PRIVATE KEY-----` and `-----END PRIVATE KEY-----` lines.",
        "Windows11!",
        "@AnnaBerg92",
        "Order#A12345b",
        '{"@context":"http://example.org","value":"1,148","address":{"@type":"Place"}}',
    ],
)
def test_what_only_resembles_a_credential_stays(text: str) -> None:
    assert without_credentials(text) == text


@pytest.mark.parametrize(
    "place",
    ["The passwords are {} and {}", "I changed my password from {} to {}", "{}"],
)
def test_each_of_several_passwords_is_found_and_so_is_one_alone(place: str) -> None:
    sent = place.format("Heron2023!", "Otter#41x")
    assert without_credentials(sent) == place.format(REDACTED, REDACTED)


@pytest.mark.parametrize("between", ["\n", "\\n", '\\n" +\n  "', "\nJan 8 12:00:01 deploy: "])
@pytest.mark.parametrize("has_footer", [True, False])
def test_a_private_key_goes_and_the_question_after_it_stays(between: str, has_footer: bool) -> None:
    rng = random.Random(0)
    lines = [base64.b64encode(rng.randbytes(48)).decode() for _ in range(5)]
    footer = ["-----END RSA PRIVATE KEY-----"] if has_footer else []
    key = between.join(
        ["-----BEGIN RSA PRIVATE KEY-----", "Proc-Type: 4,ENCRYPTED", *lines, *footer]
    )
    question = "\nWhy is it refused? I use OpenSSL 3."
    assert without_credentials(f"Here:\n{key}{question}") == f"Here:\n{REDACTED}{question}"
