"""WhatsApp: `_chat.txt`, whose times are in the phone's locale.

Unless the user gives it, the order of day and month is inferred from the whole file, in which times
never decrease.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from itertools import pairwise
from typing import Final

from node.importing.parsers.conversation import turn
from node.importing.parsers.piece import Fault, Piece, ReadResult, SourceFile
from node.importing.parsers.times import DAY_FIRST, MONTH_FIRST, guessed_order, iso
from node.text_files import MIB

MAX_BYTES: Final = 32 * MIB
_MARK: Final = "\u200e"
"""Precedes text that WhatsApp inserts: `image omitted`, `<This message was edited>`.

It also occurs in user text that mixes writing directions.
"""
_ADDED: Final = re.compile(
    rf"\A{_MARK}[^\n]*\Z|(?<!\s)(?:\s*+(?:{_MARK}<[^<>\n]*>|•\s{_MARK}[^\n]*))+"
)
"""A run of inserted texts; only one that ends the message is removed.

With an anchor at its end, each run would be searched again from every part of it.
"""
_QUOTED: Final = re.compile('["“„«][^"”“»]*["”“»]')
_MARKS: Final = f"{_MARK}\u200f\u202a\u202b\u202c\ufeff"
_HEAD: Final = re.compile(
    r"""
    # The date and time must end soon; 40 characters leave room for "de la madrugada".
    (?: \[ (?= .{6,40} \]\s ) | (?= .{6,40} (?:\s[-–]|,) \s ) )
    (?P<date>
        (?P<left>\d{1,4})   [./年년-] \s?
        (?P<middle>\d{1,2}) [./月월-] \s?
        (?P<right>\d{1,4})
    ) [.日일]? [,،]? \s++
    (?P<before> [^\d\s:\]-] [^\d:\]-]{0,15}+ )?  # `um`, `à`, `kl.`, or a part of the day
    (?P<hour>\d{1,2}) [:.h] (?P<minute>\d{2}) (?: [:.] (?P<second>\d{2}) )?
    (?P<after> [^\d:,\]–-]{0,20}? )              # `PM`, `Uhr`, or a part of the day
    (?:
        \]
        | \s[-–]
        | (?(before) , | (?!) )  # a comma if `before` has matched; `(?!)` never matches
    ) \s
    (?P<text>.*)
    """,
    re.VERBOSE,
)
"""The first line of a message. Its time ends in one of three ways:

    [05.03.24, 15:07:09] Ann: hello      an iPhone
    3/5/24, 3:07 PM - Ann: hello         Android
    2024년 3월 5일 오후 3:07, Ann: hello   Korean, which puts the part of the day before the time

The comma counts only after such a word. Otherwise a line within a message, such as
"5.3.24 15:07, at the station", would begin a new one.
"""
_TIME_FIRST: Final = re.compile(r"^\[(\d\d?:\d\d[^\d,\]]{0,20}), ([\d./-]{6,10})\]")
"""How WhatsApp Web copies messages."""
_FIRST_HOURS: Final = {
    word: hour
    for hour, words in {
        0: "a am vorm morgens vormittags fm ap dop de sa pg öö πμ дп ص قظ पूर्वाह्न सुबह pagi "
        "inthemorning delamañana delamadrugada damanhã damadrugada dumatin",
        11: "mittags noon delmediodía meiodia siang दोपहर 中午",
        12: "p pm nachm nachmittags abends em ip odp du ch ptg ös μμ пп م بظ अपराह्न शाम sore "
        "intheafternoon intheevening delatarde datarde dusoir 下午 傍晚 午後 오후",
        18: "nachts atnight delanoche danoite malam रात 晚上 半夜",
    }.items()
    for word in words.split()
} | dict.fromkeys(("上午", "早上", "凌晨", "清晨", "午前", "오전"), 0)
"""For each part of the day, without dots and spaces, the first of the 12 hours that it names."""
_FILLERS: Final = frozenset({"", "uhr", "h", "ч", "น", "uur"})
_YEAR_FIRST: Final = re.compile("[\u4e00-\u9fff\uac00-\ud7af]")
_NAME: Final = re.compile(r"\+\d[\d ()-]+|[^\W\d]\S* [^\W\d].*")
_SPEAKER: Final = re.compile(r"([^:]{1,100}):(?:\s+(.*))?")
_OMITTED: Final = re.compile(
    r"<[^<>\n]{3,40}>|null|(?:\S+\.\w{3,4}|.{1,200}\.vcf) \([^\d()\n]{4,30}\)"  # an attached file
    r"|(?:This message was deleted|You deleted this message|Missed (?:voice|video) call"
    r"|Waiting for this message|Diese Nachricht wurde gelöscht|Du hast diese Nachricht gelöscht"
    r"|Verpasster (?:Sprach|Video)anruf|Ce message a été supprimé|Vous avez supprimé ce message"
    r"|Appel (?:vocal|vidéo) manqué|Se eliminó este mensaje|Este mensaje fue eliminado"
    r"|Eliminaste este mensaje|(?:Llamada(?: de voz)?|Videollamada) perdida"
    r"|(?:Es[st]a m|M)ensagem (?:foi )?apagada|Você apagou es[st]a mensagem"
    r"|Chamada de (?:voz|vídeo) perdida|Questo messaggio è stato eliminato"
    r"|Hai eliminato questo messaggio|(?:Chiamata vocale|Videochiamata) persa"
    r"|Dit bericht is verwijderd|(?:U|Je) hebt dit bericht verwijderd"
    r"|Gemiste (?:spraak|video)oproep"
    r"|Данное сообщение удалено|Вы удалили данное сообщение|Bu mesaj silindi|Bu mesajı sildiniz"
    r"|Pesan ini (?:telah )?dihapus|Anda (?:telah )?menghapus pesan ini)\.?"
)
"""What Android writes in place of a message. Unlike an iPhone, it does not mark these texts."""
_EDITED: Final = re.compile(
    r" <[^<>\n]{0,30}(?:edited|bearbeitet|modifié|editó|editad[ao]|modificato|bewerkt|изменено"
    r"|düzenlendi|diedit)[^<>\n]{0,20}>\Z"
)
_MEDIA: Final = "left out: media, notices and deleted messages"
_CHAT_NAME: Final = re.compile(r"whatsapp|^_chat\b", re.IGNORECASE)
_DIARY: Final = re.compile(r"\d{4}-\d\d-\d\d \d")
"""The usual start of an entry in a diary or a log."""

_Times = list[datetime | None]
_Head = tuple[int, "re.Match[str]", list[str]]
"""A message's first line number, that line's match, and its continuation lines."""


def fits(text: str, name: str) -> bool:
    """Whether the whole of a file looks like a chat, and not like a diary with times in it."""
    if not starts_like_a_chat(text):
        return False
    heads = _heads(text.split("\n"))
    speakers = [found[1] for _, head, _ in heads if (found := _SPEAKER.fullmatch(head["text"]))]
    if not heads or _CHAT_NAME.search(name):
        return bool(speakers)
    return (
        _DIARY.match(heads[0][1][0]) is None
        and len(speakers) >= max(2, len(heads) * 3 / 4)
        and (
            len(set(speakers)) <= max(2, len(speakers) // 2)
            or all(_NAME.fullmatch(name) and name == name.title() for name in speakers)
        )
    )


def starts_like_a_chat(text: str) -> bool:
    """Whether the first line has a date and a time as WhatsApp writes them."""
    return bool(_heads([text.lstrip().partition("\n")[0]]))


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The messages of a file."""
    text = file.read(MAX_BYTES)
    if not starts_like_a_chat(text):
        yield Fault(":1", "is not a WhatsApp chat: it does not start with a date and time")
    else:
        yield from read_messages(text, file)


def read_messages(text: str, file: SourceFile) -> Iterator[ReadResult]:
    """The messages with their continuation lines, without system messages and omitted media."""
    heads = _heads(text.split("\n"))
    times, others = _times([head for _, head, _ in heads], file)
    for (line, head, more), time, other in zip(heads, times, others, strict=True):
        at = f":{line}"
        speaker = _SPEAKER.fullmatch(head["text"])
        # A system message may have a colon inside quotes: `Ann created group "Trip: Rome"`.
        if speaker is None or re.search('["“„«]', _QUOTED.sub("", speaker[1])):
            file.note("left out: lines without a speaker, such as system messages", at)
            continue
        whole = "\n".join([speaker[2] or "", *more]).strip()
        said = _EDITED.sub("", _without_added(whole))
        first, _, caption = said.partition("\n")
        if caption and _OMITTED.fullmatch(first.removeprefix(_MARK)):
            said = caption.strip()
        if said and said != whole:
            file.note(_MEDIA, at)
        said = said.removeprefix(_MARK).replace(f"\n{_MARK}", "\n")
        has_text = bool(said) and not _OMITTED.fullmatch(said)
        if time is None:
            yield Fault(at, "the date does not exist; check --date-order")
        elif not has_text:
            file.note(_MEDIA, at)
        else:
            who = speaker[1].strip(f"~ \u202f\u00a0{_MARKS}")
            found = turn({"who": who, "text": said, "time": time}, at, file)
            if isinstance(found, Piece) and other is not None and other != time:
                swapped = (iso(other.astimezone()),)
                local_times = (time, other) if found.local_times else ()
                found = replace(found, other_times=swapped, local_times=local_times)
            yield found


def _without_added(text: str) -> str:
    return _ADDED.sub(lambda run: run[0] if run.end() < len(text) else "", text).strip()


def _heads(lines: Sequence[str]) -> list[_Head]:
    found: list[_Head] = []
    for number, line in enumerate(lines, 1):
        start, mark, rest = line.lstrip(_MARKS).partition(": ")
        start = _TIME_FIRST.sub(r"[\2, \1]", start.replace("\u200f", ""))
        head = _HEAD.fullmatch(start + mark + rest)
        if head is not None:
            found.append((number, head, []))
        elif found:
            found[-1][2].append(line)
    return found


def _times(heads: Sequence[re.Match[str]], file: SourceFile) -> tuple[_Times, _Times]:
    """The messages' times, and what they would be with day and month swapped."""
    for word in {_word(head["after"]) for head in heads} - _FIRST_HOURS.keys() - _FILLERS:
        file.note(f"guessed: times with {word!r} are on a 24-hour clock")
    if not heads or _starts_with_year(heads[0]):
        times = [_time(head, year="left", month="middle", day="right") for head in heads]
        return times, times
    ways = {
        DAY_FIRST: [_time(head, day="left", month="middle", year="right") for head in heads],
        MONTH_FIRST: [_time(head, month="left", day="middle", year="right") for head in heads],
    }
    # If the dates do not settle it: US phones write 3/4/24, with no leading zeros.
    is_american = "/" in heads[0]["date"] and all(map(_has_short_date, heads))
    likely = (MONTH_FIRST, DAY_FIRST) if is_american else (DAY_FIRST, MONTH_FIRST)
    order = file.times.order or min(likely, key=lambda each: _contradictions(ways[each]))
    times = ways.pop(order)
    other = ways.popitem()[1]
    if file.times.order is None and times != other and None not in other:
        file.note(guessed_order(order))
    return times, other


def _starts_with_year(head: re.Match[str]) -> bool:
    """Whether the date is 2024/3/5, or 24/3/5 before a Chinese, Japanese or Korean word."""
    is_east_asian = _YEAR_FIRST.match(head["before"] or "") is not None
    return len(head["left"]) == 4 or (is_east_asian and len(head["right"]) != 4)


def _has_short_date(head: re.Match[str]) -> bool:
    """Whether the date ends with a year of two digits, and has no leading zeros."""
    has_leading_zero = head["left"].startswith("0") or head["middle"].startswith("0")
    return len(head["right"]) == 2 and not has_leading_zero


def _contradictions(times: Sequence[datetime | None]) -> int:
    """The number of times that are invalid, in the future, or earlier than the previous one."""
    now = datetime.now()
    known = [time for time in times if time is not None and time <= now]
    return len(times) - len(known) + sum(after < before for before, after in pairwise(known))


def _word(part_of_day: str | None) -> str:
    return re.sub(r"[\s.]", "", part_of_day or "").lower()


def _time(head: re.Match[str], *, year: str, month: str, day: str) -> datetime | None:
    """The time of a message, if the groups with these names are its year, month and day."""
    hour = int(head["hour"])
    first = _FIRST_HOURS.get(_word(head["after"]), _FIRST_HOURS.get(_word(head["before"])))
    if first is not None and hour <= 12:
        hour = (first + (hour - first) % 12) % 24
    whole = int(head[year])
    whole += 2000 if whole < 100 else 0
    whole -= 543 if 2550 < whole < 2650 else 0  # the Buddhist calendar of Thai phones
    if not 1971 <= whole < 3000:
        return None
    try:
        return datetime(
            whole,
            int(head[month]),
            int(head[day]),
            hour,
            int(head["minute"]),
            int(head["second"] or 0),
        )
    except (ValueError, OverflowError):
        return None
