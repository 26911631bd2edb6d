"""Finds credentials in text: by their format, by the name beside them, or by being random.

The formats are those of the rule set of gitleaks. No scanner is loaded, because the hook runs this
before each prompt, and detect-secrets alone takes longer to start than the whole hook may. For the
same reason a pattern is compiled only if the text has a word that it needs. Patterns that could
backtrack are bounded, since a prompt can be a pasted file.
"""

from __future__ import annotations

import re
from functools import lru_cache

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    Span = tuple[int, int]

REDACTED = "[redacted]"

# --- by format ------------------------------------------------------------------------------------

_PREFIXES = (
    *("sk-", "sk_", "rk_", "sk.", "whsec_", "gsk_", "xai-", "pplx-", "hf_", "api_org_", "r8_"),
    *("ghp_", "gho_", "ghu_", "ghs_", "ghr_", "github_pat_", "glpat-", "glrt-", "gldt-", "glptt-"),
    *("glcbt-", "glffct-", "glft-", "glimt-", "glagent-", "gloas-", "glsoat-", "GR1348941"),
    *("xoxa-", "xoxb-", "xoxc-", "xoxd-", "xoxe-", "xoxe.", "xoxo-", "xoxp-", "xoxr-", "xoxs-"),
    *("xapp-", "AIza", "ya29.", "GOCSPX-", "1//0", "ABSK", "bedrock-api-key-", "LTAI", "AQVN"),
    *("npm_", "pypi-", "rubygems_", "CLOJARS_", "dckr_pat_", "AKCp", "cmVmd", "ATATT", "ATBB"),
    *("dop_v1_", "doo_v1_", "dor_v1_", "HRKU-", "fo1_", "fm1a_", "fm1r_", "fm2_", "nfp_", "tk-us-"),
    *("shpat_", "shpca_", "shppa_", "shpss_", "sq0atp-", "sq0csp-", "EAAA", "EAAC", "EAAM"),
    *("hvs.", "hvb.", "dp.pt.", "dp.st.", "ops_eyJ", "AGE-SECRET-KEY-1", "sha256~", "tskey-"),
    *("glc_", "glsa_", "sntrys_", "sntryu_", "dt0c01.", "NRAK-", "NRII-", "sqp_", "squ_", "sqa_"),
    *("SG.", "xkeysib-", "lin_api_", "ntn_", "sbp_", "sb_secret_", "tvly-", "dapi", "PMAK-"),
    *("pscale_", "pul-", "pnu_", "rdme_", "sgp_", "shippo_", "duffel_", "EZAK", "EZTK", "p8e-"),
    *("fio-u-", "ico-", "FLWSECK", "sm_aat_", "sm_pat_", "sm_sat_", "s-s4t2", "figd_", "tfp_"),
    *("pat.", "sat.", "ZXlKaGJHY2lPaU"),
)
_RUN = r"[\w.~+/-]{16,}+=*"
"""Text without a gap that is long enough to be a key."""
_RUN_MASK = bytes(chr(code).isalnum() or chr(code) in "_.~+/-" for code in range(256))
"""Translates ASCII to 1 for the characters of a run, and to 0 for others."""
_SHAPES = (
    r"(?<![A-Za-z0-9])(?:"
    r"(?:AKIA|ASIA|ABIA|ACCA|A3T[A-Z0-9])[A-Z0-9]{16}\b"  # AWS
    r"|(?<![_-])eyJ[\w-]{8,}+\.[\w-]{8,}+(?:\.[\w-]+)*"  # JSON Web Tokens, and those of a node
    r"|\d{8,10}:AA[\w-]{30,}|\d{15,16}[|%][\w-]{27,40}"  # Telegram, Facebook
    r"|SK[0-9a-fA-F]{32}\b|key-[0-9a-f]{32}\b|[0-9a-f]{32}-us\d\d?\b"  # Twilio, Mailgun, Mailchimp
    r"|pat\w{14}\.[0-9a-f]{64}|\w{14}\.atlasv1\.[\w=-]{60,}"  # Airtable, Terraform
    r"|[\w~.]{3}\dQ~[\w~.-]{31,34}|v1\.0-[0-9a-f]{24}-[0-9a-f]{100,}"  # Azure, Cloudflare
    r"|A3-[A-Z0-9]{6}(?:-[A-Z0-9]{5,11}){4,5}|API-[A-Z0-9]{26}\b"  # 1Password, Octopus
    r")"
)
_ARMOURED = (
    r"-----BEGIN[ A-Z0-9]{0,40}PRIVATE KEY[A-Z ]{0,8}-----"
    r"(?P<body>(?s:(?!-----(?:BEGIN|END)).)*+)(?P<footer>-----END [A-Z0-9 ]{0,60}-----)?"
)
"""The header of a private key, and all that follows up to its footer or another header."""
_KEY_LINE = r"[A-Za-z0-9+/]{16,}+=*"
KEY_GAP_CHARS = 200
"""How far a line of a private key may be from the one before, as in a log or a program."""
_LOGIN = r"\w+ +login(?: +\S+)?(?: +-[^\n|;]{0,200}?)?"
"""As in `docker login HOST -u NAME`, and unlike in "after the login run mkdir"."""
_IN_CONTEXT = {
    "hook": r"(?:hooks\.slack\.com/[a-z]{1,12}|discord(?:app)?\.com/api/webhooks"
    r"|webhook\.office\.com/webhookb2)/(?P<value>[\w/@+-]+)",
    "@": r"://[^\s/:@\"]{0,200}:(?P<value>[^\s/]{1,500})@",
    "authorization": r"(?i)authorization[\"']?\s{0,3}[:=]\s{0,3}[\"']?[a-z-]{3,12} {1,3}"
    r"(?P<value>(?=[\w.~+/=-]{0,200}(?-i:[0-9=]|[a-z][A-Z]))[\w.~+/=-]{8,}+)(?![(\[])",
    "bearer": r"(?i)\bbearer\s{1,3}"
    r"(?P<value>(?=[\w.~+/=-]{0,200}(?-i:[0-9=]|[a-z][A-Z]))[\w.~+/=-]{8,})",
    "curl": r"\bcurl\b(?:[^\n]|(?<=\\)\n){0,300}?\s(?:-u|--user)[ =]?[\"']?[^\s:]{0,200}:"
    r"(?P<value>[^\s\"']+)",
    " -p": r"\b(?:(?:mysql|mariadb)[\w-]{0,8}(?: [^\n|;]{0,200}?)? -p"
    rf"|(?:(?:sshpass|mongo[a-z]{{0,7}})(?: [^\n|;]{{0,200}}?)?|{_LOGIN}) -p ?"
    r"|(?:sqlcmd|zip|unzip)(?: [^\n|;]{0,200}?)? -P ?)"
    r"(?![\d.:]+:\d+\b)"  # the ports of a container
    r"(?P<value>\"[^\"\n]+\"|'[^'\n]+'|[^\s`-]\S*)",
    "redis-cli": r"redis-cli(?: [^\n|;]{0,200}?)? -a (?P<value>\S+)",
    "ldap": r"\bldap[a-z]+(?: [^\n|;]{0,200}?)? -w (?P<value>\S+)",
    "htpasswd": r"htpasswd -\w{0,4}b\w{0,4} \S+ \S+ (?P<value>\S+)",
    "secret set": r"secret set [^\n|;]{0,200}?(?:--body|-b)[ =](?P<value>\S+)",
    "echo ": r"echo (?:-n )?(?P<value>\S{1,500}) ?\| ?(?:sudo -S|[^\n|]{0,200}--password-stdin)",
    "auth": r"""(?i)auth=?\(["'][^"'\n]{1,200}["'], ?(?P<value>"[^"\n]+"|'[^'\n]+')\)""",
    "//": r"https?://(?P<value>(?=\w{0,200}\d)\w{20,200})@",
    "passphrase is": r"(?i)passphrase is:? (?P<value>(?:(?!the |in |not |too |to )[a-z]{3,20} )"
    r"(?:(?!the |and |for |with )[a-z]{3,20} ){2,7}[a-z]{3,20})(?![\w ])",
    "identified": r"(?i)\bidentified (?:with \w+ )?by (?P<value>'[^'\n]+'|\"[^\"\n]+\")",
}
"""Patterns whose `value` is a credential, each after a text that it needs."""
_AS_THE = r" (?i:(?:as|is) (?:the|my|your|our|a)) (?:\w+ ){0,2}\Z"
_BEFORE_NAME = rf"(?<!\S)(\S+){_AS_THE}"
_COOKIES = r"(?i)(?:\bcookies?[\"']?\s?[:=]|--cookie|\s-b)\s{0,3}[\"']?([^\n\"']{1,8000})"
_NOT_SECRET = (
    r"(?i)(?:sha-?\d+|md5|h1|hash|digest|checksum|integrity|etag|base64|nonce|cursor|fingerprint"
    r"|ssh-\w+|nistp\d+|pub(?:lic)?[ _-]?key|[\W_]id|(?-i:Id))[\W_]{1,5}\Z|https?:\Z"
    r"|[?&](?:list|v|si|ref|share|fbclid|gclid|igsh|utm_\w+)=\Z"
)
"""What stands before a random text that is a hash, an id, a public key or a link."""
_PUBLIC = (
    r"(?:sha|Qm|AAAA|pk_|0x).*"  # hashes and public keys
    r"|[a-z0-9.-]+\.[a-z]{2,6}/(?:[\w/]{0,40}/)?(?:d|folders|playlist)/.*"  # links to documents
    r"|[13][1-9A-HJ-NP-Za-km-z]{32,33}"  # a Bitcoin address
    r"|(?:toolu_|call_|msg_|req_|chatcmpl-|price_|evt_|cs_live_|cs_test_)[A-Za-z0-9]+"  # ids
)
"""Texts that are random, but not secret."""

# --- by name --------------------------------------------------------------------------------------

_PASSWORD = frozenset(
    {"password", "passwd", "passphrase", "passcode", "pass", "pwd", "pw", "psk", "passe"}
)
_TOKEN = frozenset({"token", "secret", "credential", "credentials", "creds", "apikey", "pat"})
_WEAK = frozenset(
    {"key", "keys", "auth", "sig", "tokens", "secrets", "sessionid", "phpsessid", "jsessionid"}
    | {"session", "salt", "cookie"}
)
"""Names that often stand for something else, so that their value must look random."""
_KINDS_OF_KEY = frozenset(
    {"api", "access", "private", "account", "signing", "encryption", "license", "master", "app"}
)
_OTHER_KEYS = frozenset(
    {"cache", "primary", "foreign", "sort", "partition", "public", "pub", "idempotency", "object"}
    | {"row", "routing", "page", "next", "continuation", "publishable", "host", "s3", "dedup"}
)
_ABOUT = frozenset(
    {"file", "path", "dir", "url", "uri", "endpoint", "name", "id", "ids", "arn", "ref", "type"}
    | {"len", "length", "size", "count", "limit", "min", "max", "ttl", "expiry", "expires", "at"}
    | {"timeout", "lifetime", "header", "field", "label", "prompt", "env", "var", "prefix", "hash"}
    | {"digest", "sha256", "policy", "pattern", "regex", "re", "format", "error", "message", "mode"}
    | {"method", "provider", "class", "version", "enabled", "required", "placeholder", "algorithm"}
    | {"authentication", "encryption", "encoder", "input", "text", "hint", "stdin", "command"}
    | {"fingerprint", "commit", "state", "status", "range", "index", "str"}
)
"""After a telling word, these make a name one about a secret: `TOKEN_URL`, `password_file`."""
_TELLING = r"pass|pw|psk|token|secret|cred|cookie|salt|key|auth|sig\b|sess|pat\b"
_ODD_CASES = "\u0130\u0131\u017f"
"""Forms of i and s that `re.IGNORECASE` takes for these letters, unlike `lower`."""
_WORDS = r"[A-Z]?[a-zñ]+|[A-Z]+(?![a-z])|\d+"
_UNSPACED = r"\u0e00-\u0e7f\u3000-\u9fff\uac00-\ud7af\uff00-\uffef"
"""Thai, Chinese, Japanese and Korean, whose words may follow a password without a space."""
_FIRST_UNSPACED = "\u0e00"
_VALUE = (
    r"""(?P<value>(?P<quote>\\?["'`])(?:(?!(?P=quote)).){1,500}(?P=quote)"""
    r"""|[^\s"'`\\UNSPACED]{1,2000})"""
)
_AFTER_NAME = (
    r"""(?:(?P<element>(?:</\w{1,20}>\s{0,40}<value|"|(?: [^<>\n]{0,200})?)>"""
    r"""\s{0,20}(?:<!\[CDATA\[)?)(?=[^<\n]{1,500}\s{0,20}</)"""
    r"""|(?P<paired>["']?,?\s{1,40}["']?value["']?[:=] ?|["'], ?(?=["'])|\((?=["']))"""
    r"""|\\?["'`\]*]{0,2}(?:: ?(?:str|string|String))?[ \t]{0,20}"""
    r"""(?P<sign>=>|:=|\?=|=(?:\s{1,40}(?=["']))?(?!=)|:(?!:)|\|(?= )|：|は|是)"""
    r"""(?:\*\* )?[ \t]{0,20}(?:[bru](?=["']))?"""
    r"""|(?P<space>[ \t]{1,3}))"""
)
_SENTENCE = (
    r"(?: (?:for|of|to|on|in|at|from|that|which|we|I|i|you|they|here|there|now|value|für|von|de|du"
    r"|del|pour|para|has|was|should|must|will)(?:[ \t][^\s=]{1,40}(?<![.!?;,])){0,7}?)??"
    r"(?:[ \t](?P<verb>is|was|be|to|ist|lautet|est|es|é|è)(?: now| still| just)?:?|:|['’]s)\s{1,3}"
)
"""What leads from a name to its value, as in "the password for staging is"."""
_CODE = (
    r"\$[{(]?[A-Za-z_]*[A-Z_]\d?\b.*|\$[{(].*|\$[a-z_]+|[<{\[(].*|%[(\w]\w*[%)].*|%s|[*x•.]+"
    r"|[-=>|&!*]{1,2}[A-Za-z_.-]*|[A-Za-z_][\w.:]*[(\[].*|[A-Za-z_]\w*(?:(?:\.|::|->)[A-Za-z_]+)+"
    r"|[A-Z][a-z]+<.*|(?i:none|null|nil|undefined|true|false|yes|no|str|string|bytes|bool|boolean"
    r"|int|text|any|await|new|required|optional|your[_ -].*)"
)
"""Values that are code or placeholders."""
_PREDICATE = (
    r"\w+(?:ed|ing|ble|ly|al|ive|ous|ent|ory|ary)|(?:in)?(?:correct|valid|secure)|wrong|right|weak"
    r"|strong|empty|blank|set|unset|fine|ok|okay|good|bad|short|long|old|same|secret|safe|there"
    r"|here|gone|lost|reset|(?:un)?known|hidden|shown|stale|public|private|below|above|what|falsch"
    r"|\w+where|missing|mismatch|forgotten|unique|simple|complex|random|stolen|broken|taken|frozen"
    r"|written|given|chosen|useless|unsafe"
    r"|\w+(?:ig|lich|isch)|(?:ab)?(?:ge|ver)\w+(?:en|t)|korrekt|sicher|unbekannt|schwach"
)
"""What is said about a password, as opposed to the password."""
_STATE = r"(?i)hashed|encrypted|encoded|expired|(?:un)?changed|invalid|incorrect|missing|forgotten"
"""The same in the place of a setting's value, where any other word is the password."""

# --- by a word in a sentence ----------------------------------------------------------------------

_ASCII_WORDS = (
    *("password", "passphrase", "passwort", "kennwort", "wachtwoord", "de passe", "mdp", "senha"),
    *("palavra-passe", "contrasena", "contrasenya", "clave", "parola", "haslo", "heslo", "geslo"),
    *("lozink", "passord", "adgangskode", "kodeord", "salasan", "sifre", "sandi", "nenosiri"),
)
_OTHER_WORDS = (
    *("contraseña", "hasło", "hasła", "lösenord", "jelszó", "jelszav", "şifre", "parolă"),
    *("slaptažod", "mật khẩu", "парол", "лозинк", "κωδικ", "סיסמ", "كلمة المرور", "كلمة السر"),
    *("كلمة مرور", "رمز عبور", "گذرواژه", "पासवर्ड", "পাসওয়ার্ড", "รหัสผ่าน", "パスワード", "暗証番号"),
    *("密码", "密碼", "口令", "비밀번호", "비번", "패스워드", "암호"),
)
"""The words for a password, or the stems that their inflections share."""
_AMBIGUOUS_WORDS = ("mdp", "clave", "parola", "sandi", "κωδικ", "암호")
"""These also mean a key, a word, a code or a name, so what follows must look like a password."""
_INSIDE_OTHER_WORDS = ("mdp", "clave", "senha", "sandi", "haslo", "heslo", "geslo")
"""These count only at the start of a word, unlike "passwort" in "Datenbankpasswort"."""
_OF = (
    r"for|of|on|to|für|fuer|von|vom|zum|zur|des|der|voor|van|de|du|pour|del|della|di|per|para|do|da"
    r"|dla|pro|för|til|till|pentru|untuk|cho|của|от|для|к|від|до|на|за"
)
"""Prepositions, as in "the password for staging"."""
_IS = (
    r"is|ist|lautet|war|est|c['’]est|sera|es|será|era|é|è|e|to|je|jest|är|er|on|este|adalah|là|это"
    r"|теперь|будет|був|це|είναι|היא|هي|هو"
)
_NEW_CLAUSE = r"(?i)[,，、]|\s(?:and|but|und|aber|et|mais|y|pero|e|ma|mas|en|maar|i|a|ale|и|а|но)\s"
_LABELLED = r"\W{0,3}(?:(?:is|ist|es|est|é|è|to|是)\W{0,3})?\Z"
_NUMBER_LABEL = (
    r"(?i)(?:\b(?:ticket|case|reference|invoice|pedido|commande|ordine|n[uú]m[eé]ro|номер"
    rf"|παραγγελ\w+|订单号)|number|nummer){_LABELLED}"
)
"""What stands before the number of a request, as in "the password reset ticket is …"."""
_ACCOUNT_LABEL = (
    r"(?i)(?:\b(?:user|login|e-?mail|account|order|id|usu[aá]rio|utente|utilisateur|identifiant"
    rf"|compte|cuenta|conta|benutzer|konto|логин|логін|заказ|имя|用户名|账号)|name|naam){_LABELLED}"
)
"""In a clause of its own, this too stands before something else: "…, and my username is …"."""
_BARE_NAME = r"(?i)[@#]|\d+%|(?:order|ticket|case|invoice|ref|issue|room|apt)#|[a-z]+\d\d?[a-z]*!"
"""A handle, a number or an exclamation, as in `@Ann92b`, `Order#A123` and `Windows11!`."""
_OWNER = r"(?i)\b(?:my|your|our|his|her|their|the|new|old) (?:\w+ )?\Z"
"""What stands before "password" in a sentence, and seldom in code."""
_MARK = r":(?!\d\d\b)|：|\s[-–—=]\s|->|→"
_LINK = (
    rf"(?:(?P<mark>{_MARK})|(?<!\w)(?P<verb>(?i:{_IS}))(?=[\s:])|[是为為はが는은]|คือ)"
    r"(?::|\*\*)?\s{0,8}"
)
"""What leads to the password after its name."""
_LINK_BACK = (
    rf"(?:\s(?:[-–—]|(?i:{_IS}|as|als|como|comme|come|jako|som|как))\s(?:\S+\s){{0,4}}?\w*"
    r"|\s?[是がを][^\s，、]{0,12})\Z"
)
"""What leads from a password to its name, as in "… ist das Passwort"."""
_SENTENCE_END = r"[.?;](?:\s|\Z)|[。！？；]|(?<![:：\s])[ \t\r]*\n"
_TERM = (
    r"(?i:[bs]crypt|argon2\w*|oauth2?|(?:utf|sha|aes|base|md)-?\d+|[a-z]+-?\d+(?:\.\d+)+|\d+-?[a-z]{1,8}!?)"
    r"|.*(?:[_/\\(\[{]|\w\.\w).*"
)
"""Algorithms, versions, amounts, identifiers and addresses, which stand near the word too."""
SENTENCE_CHARS = 100
"""How far a password may be from its name."""


def without_credentials(text: str) -> str:
    """The text with each credential replaced by REDACTED."""
    return replaced(text, credential_spans(text), REDACTED)


def credential_spans(text: str) -> list[Span]:
    """The credentials in a text, in the order of their starts; they may overlap."""
    if _is_bare_password(text):
        return [(0, len(text))]
    lower = text.lower()
    named = [*_by_name(text, lower), *_by_word(text, lower)]
    _is_spaced.cache_clear()  # it must not keep the text
    return sorted([*_by_format(text), *_by_context(text, lower), *named])


def replaced(text: str, spans: list[Span], mark: str) -> str:
    """The text with a mark in place of each span, or of several that overlap."""
    kept = []
    done = 0
    for start, end in spans:
        if start >= done:
            kept += [text[done:start], mark]
        done = max(done, end)
    return "".join([*kept, text[done:]])


def _is_bare_password(text: str) -> bool:
    """Whether a whole message is one, as the answer to "Please enter your password" is."""
    if not re.fullmatch(r"[A-Za-z\d!@#$%^&*?]{8,40}\s*", text) or re.match(_BARE_NAME, text):
        return False
    has_both_cases = text not in (text.lower(), text.upper())
    return has_both_cases and _has_digit_and_symbol(text) and _is_strong_password(text.strip())


def _private_keys(text: str) -> Iterator[Span]:
    """Keys in PEM and its like, also without a footer. People also write about the header alone."""
    for found in re.finditer(_ARMOURED, text):
        body_start, body_end = found.span("body")
        end = body_start
        for line in re.compile(_KEY_LINE).finditer(text, body_start, body_end):
            if line.start() - end > KEY_GAP_CHARS:
                break
            if len(line[0]) >= 60 or _word_length(line[0]) < 4:
                end = line.end()
        has_lines = end > body_start
        is_one_word = re.fullmatch(r"\s*[\w+/=]+\s*", found["body"]) is not None
        if found["footer"] and (is_one_word or (has_lines and body_end - end <= KEY_GAP_CHARS)):
            yield found.span()
        elif has_lines:
            yield found.start(), end


def _by_format(text: str) -> Iterator[Span]:
    """Keys with a vendor's prefix or shape, and long random texts."""
    runs = [run for run in _runs(text) if not _is_plain(run[0])]
    if runs:
        yield from (found.span() for found in re.finditer(_SHAPES, text, re.ASCII))
    for run in runs:
        word = run[0].rstrip(".")
        starts = (0, *(mark.end() for mark in re.finditer("[/.-]", word[:300])))
        for at in starts:
            if word.startswith(_PREFIXES, at) and _has_key_after_prefix(word[at:]):
                rest = re.compile(r"(?:[\w.~+/=-]*[\w=])?", re.ASCII).match(text, run.start() + at)
                yield rest.span() if rest else run.span()
                break
        else:
            if _is_unlabelled_key(word, text, run.start()):
                yield run.start(), run.start() + len(word)


def _runs(text: str) -> Iterator[re.Match[str]]:
    """The matches of `_RUN`. A search in bytes skips prose ten times as fast as the pattern."""
    mask = text.encode("ascii", "replace").translate(_RUN_MASK)
    done = 0
    while (start := mask.find(b"\1" * 16, done)) >= 0:
        run = re.compile(_RUN, re.ASCII).match(text, start)
        assert run is not None
        yield run
        done = run.end()


def _is_plain(run: str) -> bool:
    """Whether it is a path or a name of short words in lower case, as most runs are."""
    return run.islower() and all(
        part.isalpha() and len(part) < 20 for part in re.findall("[a-z0-9]+", run)
    )


def _has_key_after_prefix(word: str) -> bool:
    prefix = max((each for each in _PREFIXES if word.startswith(each)), key=len)
    rest = word[len(prefix) :]
    if not prefix.isalnum() and re.search(r"[A-Za-z0-9]{20}|\d{10}", rest):
        return True
    return len(rest) >= 14 and _word_length(rest) < 3.5 and bool(re.search(r"[^\W_]{6}", rest))


def _is_unlabelled_key(word: str, text: str, start: int) -> bool:
    """Whether a run is random in both cases, which hexadecimal hashes and UUIDs are not."""
    body = max(word.split("."), key=len)
    if not 30 <= len(body) <= 200 or re.fullmatch(_PUBLIC, word):
        return False
    upper = sum(map(str.isupper, body))
    lower = sum(map(str.islower, body))
    if min(upper, lower) < len(body) / 5 or _word_length(body) > 2.6:
        return False
    if len(word) in (64, 76) and text[max(start - 1, 0) : start] == "\n":  # wrapped base64
        return False
    return not re.search(_NOT_SECRET, text[max(start - 24, 0) : start])


def _word_length(text: str) -> float:
    """The mean length of the words in an identifier: about 2 in a random text, and 5 in code."""
    words = re.findall(_WORDS, text[:200])
    return sum(map(len, words)) / len(words) if words else 99.0


def _by_context(text: str, lower: str) -> Iterator[Span]:
    """Credentials in URLs, headers and commands."""
    for needed, pattern in _IN_CONTEXT.items():
        if needed in lower:
            for found in re.finditer(pattern, text):
                if not re.fullmatch(
                    r"""["']?(?:\$[{(]?[A-Z_]{2}|\$[{(]|[<{\[]).*""", found["value"]
                ):
                    yield found.span("value")
    if "private key" in lower:
        yield from _private_keys(text)
    if "kind: secret" in lower:  # Kubernetes
        for block in re.finditer(r"(?m)^(?:data|stringData):\n((?:[ \t].*\n?)+)", text):
            pairs = re.compile(r"(?m)^\s+[\w.-]+: +([^\s{$|].*)").finditer(text, *block.span(1))
            yield from (pair.span(1) for pair in pairs)
    if "cookie" in lower or " -b " in lower:
        for header in re.finditer(_COOKIES, text):
            for pair in re.compile(r"=([^\s;,]{12,})").finditer(text, *header.span(1)):
                if _looks_random(pair[1]) and not _is_code(pair[1]):
                    yield pair.span(1)


def _by_name(text: str, lower: str) -> Iterator[Span]:
    """Values after a name such as `DB_PASSWORD`, in code, markup, commands and sentences."""
    if text.isascii() or not any(each in text for each in _ODD_CASES):
        tellings = re.finditer(_TELLING, lower)  # the same places, and much faster
    else:
        tellings = re.finditer(_TELLING, text, re.IGNORECASE)
    done = 0
    for telling in tellings:
        if telling.start() < done:
            continue
        start, done = _name_around(text, *telling.span())
        before = text[max(start - 12, 0) : start].lower()
        kind = _kind_of(text[start:done], before)
        if kind is None:
            continue
        if span := _value_after(text, start, done, kind):
            yield span
            done = span[1]
        elif " as " in (near := text[max(start - 200, 0) : start]) or " is " in near:
            found = re.search(_AS_THE, near) and re.search(_BEFORE_NAME, near)
            if (
                found
                and len(found[1]) >= 8
                and _is_spoken_secret(found[1], kind, is_after_verb=False)
            ):
                yield start - len(near) + found.start(1), start - len(near) + found.end(1)


def _by_word(text: str, lower: str) -> Iterator[Span]:
    """Passwords near a word for them in any language, whatever the order of the sentence."""
    words = _ASCII_WORDS if text.isascii() else (*_ASCII_WORDS, *_OTHER_WORDS)
    if len(lower) != len(text):  # the lower case of this letter has two characters
        lower = text.replace("\u0130", "I").lower()
    for word in words:
        end = 0
        while (start := lower.find(word, end)) >= 0:
            end = start + len(word)
            if not (word in _INSIDE_OTHER_WORDS and text[start - 1 : start].isalpha()):
                yield from _near_word(text, word, start)


def _near_word(text: str, word: str, start: int) -> list[Span]:
    """The passwords that belong to the word for them at `start`."""
    end = start + len(word)
    ending = re.match(r"[^\W\d_]*+(?:[_-][\w-]*)?", text[end : end + 60])
    is_spaced = word < _FIRST_UNSPACED
    suffix = ending[0] if ending and is_spaced else ""
    if _kind_of(f"password_{suffix}", "") != "password":  # such as `SENHA_HASH`
        return []
    end += len(suffix)
    is_english = word in _PASSWORD  # `_by_name` has seen its settings, and code is full of it
    if is_english and (suffix not in ("", "s") or text[start - 1 : start].strip(" \n*(")):
        return []
    is_certain = word not in _AMBIGUOUS_WORDS
    if is_certain and not is_english and (span := _value_after(text, start, end, "password")):
        return [span]
    sentence_end = re.compile(_SENTENCE_END)
    stop = sentence_end.search(text, end, end + SENTENCE_CHARS)
    last = stop.start() if stop else end + SENTENCE_CHARS
    first = max(start - SENTENCE_CHARS, 0)
    first = max([first, *(each.end() for each in sentence_end.finditer(text, first, start + 1))])
    linked = [
        *_linked_after(text, end, last, is_certain=is_certain),
        *_linked_before(text, first, start),
    ]
    is_prose = not is_english or re.search(_OWNER, text[max(start - 30, 0) : start])
    if not (is_certain and is_prose):
        return linked
    if not (linked or is_english):
        linked = [*_unlinked(text, first, start), *_unlinked(text, end, last)]
    for value_start, value_end in (*_unlinked(text, end, last), *_on_next_line(text, last)):
        is_announced = text[end:value_start].strip() in ("", "is (")
        if is_announced or _has_digit_and_symbol(text[value_start:value_end]):
            linked.append((value_start, value_end))
    return linked


def _linked_after(text: str, end: int, last: int, *, is_certain: bool) -> Iterator[Span]:
    """As in "Пароль от базы: …"."""
    says_whose = is_certain and re.compile(rf"(?i) (?:{_OF}) ").match(text, end)
    for link in re.compile(_LINK).finditer(text, end, last):
        found = _value_pattern(text).match(text, link.end())
        if found is None:
            continue
        value = _trimmed(found)
        if _is_something_else(text[end : link.start()], value):
            continue
        value_end = found.start() + len(value)
        ends_sentence = re.compile(r"\.?[ \t\r]*(?:\n|\Z)").match(text, value_end)
        if says_whose and link["mark"] and ends_sentence and re.fullmatch("[A-Za-z]{6,}", value):
            is_secret = not re.fullmatch(f"{_PREDICATE}|{_TERM}|{_CODE}", value.lower())
        elif says_whose and ends_sentence:
            is_secret = _is_spoken_secret(value, "password", is_after_verb=True)
        else:
            is_secret = _looks_like_password(value)
        if is_secret:
            yield found.start(), value_end


def _linked_before(text: str, first: int, start: int) -> Iterator[Span]:
    """As in "… ist das Passwort"."""
    for found in _value_pattern(text).finditer(text, first, start):
        value = _trimmed(found)
        if _looks_like_password(value) and re.compile(_LINK_BACK).match(text, found.end(), start):
            yield found.start(), found.start() + len(value)


def _unlinked(text: str, first: int, last: int) -> Iterator[Span]:
    """Words that can hardly be anything else, as in "veritabanı şifresi …"."""
    for found in _value_pattern(text).finditer(text, first, last + SENTENCE_CHARS):
        value = _trimmed(found)
        start = found.start() + value.startswith("(")
        end = found.start() + len(value)
        is_candidate = start < last and _is_strong_password(text[start:end])
        if is_candidate and not _is_something_else(text[first:start], value):
            yield start, end


def _on_next_line(text: str, sentence_end: int) -> Iterator[Span]:
    """A password that has the line below its sentence to itself."""
    line = re.compile(r"[ \t\r]*\n\s{0,8}(\S{6,64})[ \t\r]*(?:\n|\Z)").match(text, sentence_end)
    if line and _is_strong_password(line[1]):
        yield line.span(1)


def _is_something_else(between: str, value: str) -> bool:
    """Whether the words between a password's name and a value give that value another label.

    In "the password of my account is …", the label only says whose password it is.
    """
    *earlier, clause = re.split(_NEW_CLAUSE, between)
    if re.search(r"[!$%^&*]", value) or re.search(rf"(?i)\s(?:{_OF})\s", clause):
        return False
    is_own_clause = bool(earlier) and " " in clause.strip()  # unlike in "password and login: …"
    is_account = is_own_clause and re.search(_ACCOUNT_LABEL, clause) is not None
    return is_account or re.search(_NUMBER_LABEL, clause) is not None


def _has_digit_and_symbol(value: str) -> bool:
    """Unlike the names of products, classes and users, such as `Office365` and `Fritz!Box`."""
    return bool(re.search(r"\d", value) and re.search(r".[!@#$%^&*]", value))


def _is_strong_password(value: str) -> bool:
    has_both_cases = not (value.islower() or value.isupper() or value.isdigit())
    has_sign = re.search(r"[!@#$%^&*]", value) is not None
    is_name = re.fullmatch(r"[A-Za-z]+\d{1,2}|[A-Za-z]*#\d+", value)  # `Windows11`, `PR#482`
    return (has_both_cases or has_sign) and not is_name and _looks_like_password(value)


def _value_pattern(text: str, before: str = "") -> re.Pattern[str]:
    """`_VALUE` for a text, without `_UNSPACED` if possible: that is slow to compile."""
    return re.compile(before + _VALUE.replace("UNSPACED", "" if _is_spaced(text) else _UNSPACED))


@lru_cache(maxsize=1)
def _is_spaced(text: str) -> bool:
    return text.isascii() or max(text) < _FIRST_UNSPACED


def _trimmed(found: re.Match[str]) -> str:
    """A match of `_VALUE` without the punctuation of its sentence."""
    return found["value"] if found["quote"] else found["value"].rstrip(".,;:)?»”।")


def _looks_like_password(value: str) -> bool:
    bare = value.strip("\\\"'`*«“„")
    if len(bare) < 6 or bare.isalpha() or " " in bare or re.fullmatch(_TERM, bare):
        return False
    return _is_spoken_secret(bare, "password", is_after_verb=False)


def _is_word_for_password(name: str) -> bool:
    return name.lower() in (*_PASSWORD, *_ASCII_WORDS, *_OTHER_WORDS)


def _name_around(text: str, start: int, end: int) -> Span:
    def is_part(at: int) -> bool:
        return (
            0 <= at < len(text) and text[at].isascii() and (text[at].isalnum() or text[at] in "_-.")
        )

    first = start
    last = end
    while start - first < 60 and is_part(first - 1):
        first -= 1
    while last - end < 60 and is_part(last):
        last += 1
    return first, first + len(text[first:last].rstrip("."))


def _kind_of(name: str, before: str) -> str | None:
    """`password`, `token` or `weak` for a name that may be that of a secret."""
    words = [word.lower() for word in re.findall(_WORDS, name)] or [name.lower()]
    if words == ["key"]:
        words = [*before.split()[-1:], "key"]
    for at in reversed(range(len(words))):
        word = words[at]
        previous = words[at - 1] if at else ""
        if word in _ABOUT:  # unless it comes last, it may be part of a service's name
            return "weak" if at < len(words) - 1 and _kind_of("_".join(words[:at]), "") else None
        if name.lower() == "pass":  # mostly the verb
            return "weak"
        if word in _PASSWORD or word.endswith(("password", "passwd")):
            return "password"
        if word in _TOKEN or word.endswith(("token", "secret", "apikey", "secretkey", "accesskey")):
            return None if previous in _OTHER_KEYS else "token"
        if word == "key" and (previous in _KINDS_OF_KEY or previous in _TOKEN):
            return "token"
        if word in _WEAK:
            return None if previous in _OTHER_KEYS else "weak"
    return None


def _value_after(text: str, start: int, end: int, kind: str) -> Span | None:
    """The secret that follows the name between `start` and `end`."""
    name = text[start:end]
    mark = text[max(start - 1, 0) : start]
    found = _value_pattern(text, _AFTER_NAME).match(text, end)
    if found and not (found["element"] and mark not in '<:">'):
        value = found["value"]
        if found["element"]:
            value = re.split(r"\]\]>|<", text[found.start("value") : end + 800])[0].rstrip()
        elif not found["quote"]:
            ends = r"[&#]" if mark in ("?", "&") else r";(?=[A-Z][\w ]{1,30}=)|,(?=\w+=)|</"
            value = re.split(ends, value)[0].rstrip(".,;:)}?")
        span = found.start("value"), found.start("value") + len(value)
        is_last = not text[found.end() : found.end() + 8].partition("\n")[0].strip()
        if name == "pass" and not re.search(r"[_.(]", value):
            is_secret = len(value) >= 8 and _is_spoken_secret(
                value, "password", is_after_verb=False
            )
        elif found["sign"] == "|" or (found["space"] and not name.startswith("--")):
            is_secret = _is_spoken_secret(value, kind, is_after_verb=False)
        elif found["paired"] and "value" not in found["paired"]:
            is_secret = _is_spoken_secret(value.strip("\"'"), kind, is_after_verb=False)
        else:
            after = found["value"][len(value) :]
            is_argument = after.startswith((",", ")", ":")) or (after == ";" and " = " in found[0])
            is_set = (found["sign"] != ":" or is_last) and not (is_argument or "self." in name)
            is_prose = found["sign"] == ":" and _is_everyday_phrase(name, value)
            is_secret = not is_prose and _is_assigned_secret(name, value, kind, is_set=is_set)
        if is_secret:
            return span
        if found["sign"] and found["quote"]:
            return None
    if name.lower() == "cookie":
        kind = "token"
    elif kind == "weak" and name.lower() != "key":
        return None
    found = _value_pattern(text, _SENTENCE).match(text, end)
    if found:
        value = found["value"] if found["quote"] else found["value"].rstrip(".,;:)?")
        is_last = value != found["value"] or text[found.end() : found.end() + 1] in "\r\n"
        is_statement = found["verb"] in ("is", "ist", "lautet") and _is_word_for_password(name)
        is_word = is_last and is_statement and len(value) > 5 and value.isalpha()
        if (is_word and not re.fullmatch(_PREDICATE, value.lower())) or _is_spoken_secret(
            value, kind, is_after_verb=bool(found["verb"])
        ):
            return found.start("value"), found.start("value") + len(value)
    return None


def _is_everyday_phrase(name: str, value: str) -> bool:
    """As a parser's token, a nurse's credentials, or what someone called Pat has said."""
    is_words = re.fullmatch(r"[A-Za-z][a-z]*|same-origin|\D* \D*", value.strip("\\\"'`"))
    return name.lower() in ("token", "credential", "credentials", "pat") and is_words is not None


def _is_assigned_secret(name: str, value: str, kind: str, *, is_set: bool) -> bool:
    """Whether the value of a setting is a secret, and neither code nor prose."""
    bare = value.strip("\\\"'`")
    if not bare or (
        bare.startswith(("/", "./", "~/", "http:", "https:")) and not _looks_random(bare)
    ):
        return False
    if bare != value:  # a literal
        if bare[0] in "<{" or re.match(r"\$[{(A-Z]|%[(s]|(?i:your[_ -])|[*x.•]+$", bare):
            return False
    elif _is_code(value) and not (name.isupper() and re.fullmatch(r"[^$<{%.]*[)\]]\w.*", value)):
        return False
    if kind == "weak":  # `key=` before a hash or a UUID is rarely a secret, unlike `STRIPE_KEY=`
        is_hash = name.lower() == "key" and re.fullmatch(r"[0-9a-f-]+", bare)
        is_hash = is_hash or ("session" in name.lower() and re.search(r"[0-9a-f]{8}-", bare))
        return len(bare) >= 16 and name != "PASS" and _looks_random(bare) and not is_hash
    is_phrase = " " in bare
    repeats_name = re.search(r"(?i)pass(?:word|wd)|pwd|token|secret|key", bare)
    is_message = is_phrase and re.search(r"(?i)\bpassword\b", bare)
    if is_message or (repeats_name and not re.search(r"\d", bare)):
        return (
            bare != value
            and kind == "password"
            and bare.lower() not in name.lower()
            and not is_phrase
        )
    if kind == "token":
        is_long = len(bare) >= (8 if bare != value or name.isupper() else 24)
        return (is_long and not bare.isdigit()) or (len(bare) >= 8 and _looks_random(bare))
    is_amount = re.search(r"pass(?![a-z])|PW", name) and re.fullmatch(r"[$€£]\d+|\d{1,3}", value)
    if is_amount or re.fullmatch(_STATE, value):  # as in `annual_pass = 100`
        return False
    is_word = bare == value and re.fullmatch(r"[^\W\d]+(?:-[^\W\d]+)*", bare)
    return len(bare) >= 3 and (is_set or not is_word)


def _is_spoken_secret(value: str, kind: str, *, is_after_verb: bool) -> bool:
    """Whether a word near a name in a sentence or a command is a secret."""
    bare = value.strip("\\\"'`")
    if _is_code(bare):
        return False
    if stressed := re.fullmatch(r"\**([^\W\d]+)(?:!+|[:!]?\*+:?)", bare):  # as in "**Hashing**"
        is_predicate = re.fullmatch(_PREDICATE, stressed[1].lower())
        return kind == "password" and is_after_verb and len(bare) >= 6 and not is_predicate
    if kind != "password":
        is_hash = kind == "weak" and re.fullmatch(r"[0-9a-f-]+", bare)
        return len(bare) >= (12 if kind == "token" else 20) and _looks_random(bare) and not is_hash
    if bare != value and (is_after_verb or value[0] == "'"):
        return (len(bare) >= 4 and "_" not in bare.strip("0123456789")) or _looks_random(bare)
    if re.fullmatch(
        r"(?i)(?:sha|md|argon|pbkdf|base|utf|aes|v)-?[\d.]+\w{0,2}|\d+-[a-z]+|\d{4}-\d.*", bare
    ):
        return False
    if re.fullmatch(r"\d+|[^\W\d]+(?:-[^\W\d]+){2,}", bare):
        return is_after_verb and len(bare) >= 6
    has_sign = re.search(r"\d|\w[!@#$%^&*]", bare) and not re.search(r"[/=]|\.[a-z]{1,4}\b", bare)
    return len(bare) >= 6 and bool(has_sign or (len(bare) >= 12 and _looks_random(bare)))


def _is_code(value: str) -> bool:
    """Whether a value is an expression or a placeholder; a key with dots only resembles one."""
    is_key = len(value) > 24 and re.fullmatch(r"[\w.~+/=-]+", value) and _word_length(value) < 3
    return not is_key and re.fullmatch(_CODE, value) is not None


def _looks_random(value: str) -> bool:
    """Whether a value is not made of words, nor a number, a date or a path."""
    if not re.search("[A-Za-z]", value) or re.match(r"\d{4}-\d\d-\d\d", value) or " " in value:
        return False
    longest = max(re.findall(r"[A-Za-z0-9]+", value), key=len)
    has_digit = re.search(r"\d[A-Za-z]|[A-Za-z]\d\d", value)
    if len(longest) >= 16 and has_digit and (longest.islower() or longest.isupper()):
        return True
    return len(longest) >= 6 and _word_length(value) < (4.5 if has_digit else 3)
