"""The words of dates and questions in each supported language.

Each field lists alternatives separated by spaces; `_` joins the words of a phrase, and `|`
separates the entries of a numbered list such as the months. Case and accents do not matter.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache
from typing import Final

_MARKS: Final = re.compile("[\u0300-\u036f]")
_WORD: Final = re.compile(r"[^\W_]+")
_PLAIN: Final = {
    code: unicodedata.normalize("NFD", chr(code).lower())[0] for code in range(0x41, 0x180)
} | {0x2019: "'", 0xB4: "'", 0xA0: " "}
_BEYOND_ASCII: Final = re.compile("[\x80-\u017f\u2019]")
"""The other characters of `_PLAIN`."""
_WORDS_AND_SPACES: Final = bytes(code if chr(code).isalnum() else 0x20 for code in range(256))


def fold(word: str) -> str:
    """A word in lower case and without accents."""
    if word.isascii():
        return word.lower()
    return _MARKS.sub("", unicodedata.normalize("NFD", word.casefold()))


def plain(text: str) -> str:
    """A text in lower case and without accents, with every character in its place."""
    if text.isascii():
        return text.lower()
    # `str.translate` would look up every character. Bytes change their case in ASCII alone.
    text = text.encode("utf-8", "surrogatepass").lower().decode("utf-8", "surrogatepass")
    for character in set(_BEYOND_ASCII.findall(text)):
        text = text.replace(character, _PLAIN[ord(character)])
    return text


def words_of(text: str) -> list[str]:
    """The folded words of a text."""
    return _split_words(fold(text))


def name_words(text: str) -> list[str]:
    """The words by which speakers are looked up; accents tell two names apart."""
    return _split_words(text.casefold())


def _split_words(text: str) -> list[str]:
    if text.isascii():  # several times as fast as the pattern
        return text.encode().translate(_WORDS_AND_SPACES).decode().split()
    return _WORD.findall(text)


def word_set(words: str) -> frozenset[str]:
    """The words between spaces, as they are written."""
    return frozenset(words.split())


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Language:
    """The vocabulary of one language."""

    common: str
    """Frequent words, which tell this language from the others."""
    months: str
    """A `?` marks a form that is a month only next to a number or after a preposition."""
    weekdays: str
    seasons: str
    """From spring to winter."""
    days: str
    """From the day before yesterday to the day after tomorrow."""
    units: str
    """Hour, day, weekend, week, month, quarter, year."""
    numbers: str
    """From one to twelve."""
    ordinals: str
    """From first to fourth."""
    few: str
    last: str
    past: str = ""
    """Like `last`, but for a span that ends now."""
    this: str
    next: str
    ago_after: str = ""
    ago_before: str = ""
    parts: str
    """The beginning, middle and end of a period."""
    articles: str
    during: str
    since: str
    after: str
    before: str
    until: str
    and_: str
    past_tense: str
    asks_when: str
    asks_earlier: str
    """Marks a question about how things were before they changed."""
    asks_earliest: str
    changes: str
    """Marks a statement that reports a change."""
    first_person: str
    you_said: str
    capitalises_nouns: bool = False


ENGLISH: Final = Language(
    common="what when where who which how why did do does was were is are have has had i my we our "
    "you with for about it that",
    months="january jan?|february feb?|march? mar?|april? apr?|may?|june? jun?|july jul?|"
    "august? aug?|september sep? sept?|october oct?|november nov?|december dec?",
    weekdays="monday|tuesday|wednesday|thursday|friday|saturday|sunday",
    seasons="spring|summer|autumn fall|winter",
    days="day_before_yesterday|yesterday last_night|"
    "today tonight this_morning this_afternoon this_evening|tomorrow|day_after_tomorrow",
    units="hour hours|day days|weekend weekends|week weeks|month months|quarter quarters|"
    "year years",
    numbers="one a an|two couple a_couple couple_of a_couple_of|three|four|five|six|seven|eight|"
    "nine|ten|eleven|twelve",
    ordinals="first|second|third|fourth",
    few="few a_few several some",
    last="last previous",
    past="past the_last this_past",
    this="this",
    next="next coming",
    ago_after="ago back",
    parts="early beginning start|mid middle|late end",
    articles="the of",
    during="in on at during for from between around over throughout as_of",
    since="since",
    after="after",
    before="before prior_to",
    until="until till by through",
    and_="and or to",
    past_tense="did was were had used",
    asks_when="when how_long what_time what_date what_day which_day what_month which_month "
    "what_year which_year",
    asks_earlier="used_to use_to before previously previous formerly former earlier prior "
    "in_the_past back_then my_old our_old the_old her_old his_old their_old",
    asks_earliest="originally original initially at_first first",
    changes="now moved relocated changed switched replaced sold quit left joined started stopped "
    "became instead anymore no_longer new currently nowadays these_days rescheduled postponed "
    "renamed upgraded migrated raised lowered increased decreased updated bought took_over "
    "transferred swapped traded ditched dropped cancelled canceled gave_up given_up extended "
    "reduced adjusted promoted moving switching",
    first_person="i my me mine we our",
    you_said="you your",
)

GERMAN: Final = Language(
    common="was wann wo wer wie warum welche welches welchen hat habe haben ist sind war gab es "
    "ich wir mein meine mit für nicht ein eine zum zu",
    months="januar jänner jan?|februar feb?|märz maerz mär?|april? apr?|mai?|juni|juli|"
    "august? aug?|september sep? sept?|oktober okt?|november nov?|dezember dez?",
    weekdays="montag|dienstag|mittwoch|donnerstag|freitag|samstag sonnabend|sonntag",
    seasons="frühling frühjahr|sommer|herbst|winter",
    days="vorgestern|gestern letzte_nacht gestern_morgen|heute heute_morgen|morgen|übermorgen",
    units="stunde stunden|tag tage tagen|wochenende|woche wochen|monat monats monate monaten|"
    "quartal|jahr jahres jahre jahren",
    numbers="einem einer|zwei|drei|vier|fünf|sechs|sieben|acht|neun|zehn|elf|zwölf",
    ordinals="erste ersten|zweite zweiten|dritte dritten|vierte vierten",
    few="ein_paar einigen wenigen",
    last="letzte letzten letzter letztes letztem vergangene vergangenen vergangener vergangenes "
    "vorige vorigen voriger voriges",
    this="diese diesen dieser dieses diesem",
    next="nächste nächsten nächster nächstes kommende kommenden kommendes",
    ago_before="vor",
    parts="anfang|mitte|ende",
    articles="der die das den dem des",
    during="in im am an um vom von zwischen während im_jahr",
    since="seit ab",
    after="nach",
    before="vor_dem",
    until="bis bis_zum",
    and_="und oder",
    past_tense="war waren hat habe hatte hatten wohnte",
    asks_when="wann wie_lange an_welchem_tag",
    asks_earlier="früher frühere früheren vorher davor zuvor damals ehemalige alte alten",
    asks_earliest="ursprünglich zuerst anfangs",
    changes="jetzt nun inzwischen mittlerweile gezogen umgezogen gewechselt geändert verkauft "
    "verschoben nicht_mehr neue neuen neuer neues",
    first_person="ich mein meine meinen meinem meiner mir mich wir unser unsere",
    you_said="du dein deine",
    capitalises_nouns=True,
)

FRENCH: Final = Language(
    common="que qu quoi quand où qui quel quelle comment pourquoi est était ai avons avait j je "
    "nous mon ma ce avec pour pas on il s t",
    months="janvier janv?|février févr?|mars?|avril avr?|mai?|juin|juillet juil?|août|"
    "septembre sept?|octobre oct?|novembre nov?|décembre déc?",
    weekdays="lundi|mardi|mercredi|jeudi|vendredi|samedi|dimanche",
    seasons="printemps|été|automne|hiver",
    days="avant_hier|hier|aujourd_hui ce_matin ce_soir|demain|après_demain",
    units="heure heures|jour jours|week_end weekend|semaine semaines|mois|trimestre|"
    "an ans année années",
    numbers="un une|deux|trois|quatre|cinq|six|sept|huit|neuf|dix|onze|douze",
    ordinals="premier première|deuxième|troisième|quatrième",
    few="quelques plusieurs",
    last="dernier dernière derniers dernières passé passée",
    this="ce cet cette",
    next="prochain prochaine prochains prochaines",
    ago_before="il_y_a",
    parts="début|mi milieu|fin",
    articles="le la les l de d ces",
    during="en au du dans pendant entre au_mois",
    since="depuis",
    after="après",
    before="avant",
    until="jusqu_à jusqu_au jusqu_en",
    and_="et ou à",
    past_tense="était étaient avait avais a ai",
    asks_when="quand combien_de_temps quel_jour",
    asks_earlier="avant auparavant autrefois ancien ancienne précédent précédente",
    asks_earliest="initialement à_l_origine au_départ d_abord",
    changes="maintenant désormais déménagé changé vendu quitté reporté nouveau nouvelle",
    first_person="je j mon ma mes moi nous notre",
    you_said="tu vous",
)

SPANISH: Final = Language(
    common="qué cuándo dónde quién cuál cómo es fue era hubo hice hicimos yo mi con para por se "
    "no lo pasó",
    months="enero ene?|febrero feb?|marzo|abril? abr?|mayo?|junio jun?|julio? jul?|agosto|"
    "septiembre setiembre sep?|octubre oct?|noviembre nov?|diciembre dic?",
    weekdays="lunes|martes|miércoles|jueves|viernes|sábado|domingo",
    seasons="primavera|verano|otoño|invierno",
    days="anteayer antier antes_de_ayer|ayer anoche|hoy esta_mañana esta_tarde esta_noche|"
    "mañana|pasado_mañana",
    units="hora horas|día días|fin_de_semana|semana semanas|mes meses|trimestre|año años",
    numbers="un una uno|dos un_par_de|tres|cuatro|cinco|seis|siete|ocho|nueve|diez|once|doce",
    ordinals="primer primero primera|segundo segunda|tercer tercera|cuarto cuarta",
    few="unos unas algunos algunas varios varias",
    last="pasado pasada último última últimos últimas",
    this="este esta",
    next="próximo próxima próximos próximas que_viene",
    ago_before="hace",
    ago_after="atrás",
    parts="principios comienzos|mediados|finales fines",
    articles="el la los las de del",
    during="en durante entre",
    since="desde",
    after="después",
    before="antes",
    until="hasta",
    and_="y o a al",
    past_tense="era eran fue tenía estaba vivía solía",
    asks_when="cuándo cuánto_tiempo qué_día",
    asks_earlier="antes anteriormente anterior antiguo antigua solía",
    asks_earliest="originalmente inicialmente al_principio",
    changes="ahora mudé mudó mudado cambió cambié cambiado vendió vendí ya_no nuevo nueva",
    first_person="yo mi mis me nosotros nuestro nuestra",
    you_said="tú dijiste recomendaste",
)

ITALIAN: Final = Language(
    common="che cosa quando dove chi quale come perché è era ho abbiamo ha io mio mia con per non "
    "c si",
    months="gennaio|febbraio|marzo|aprile|maggio|giugno|luglio|agosto|settembre|ottobre|"
    "novembre|dicembre",
    weekdays="lunedì|martedì|mercoledì|giovedì|venerdì|sabato|domenica",
    seasons="primavera|estate|autunno|inverno",
    days="l_altro_ieri altroieri|ieri|oggi stamattina stasera|domani|dopodomani",
    units="ora ore|giorno giorni|fine_settimana weekend|settimana settimane|mese mesi|trimestre|"
    "anno anni",
    numbers="un una uno|due un_paio_di|tre|quattro|cinque|sei|sette|otto|nove|dieci|undici|dodici",
    ordinals="primo|secondo seconda|terzo terza|quarto quarta",
    few="qualche alcuni alcune",
    last="scorso scorsa scorsi scorse ultimo ultima ultimi ultime",
    this="questo questa quest",
    next="prossimo prossima prossimi prossime",
    ago_after="fa",
    parts="inizio|metà|fine",
    articles="il lo la l gli le di del dell",
    during="in a ad nel nella negli nelle durante tra",
    since="da dal",
    after="dopo",
    before="prima",
    until="fino_a fino_al entro",
    and_="e o al",
    past_tense="era erano aveva avevo ha ho",
    asks_when="quando quanto_tempo che_giorno",
    asks_earlier="prima precedentemente precedente in_passato vecchio vecchia",
    asks_earliest="originariamente inizialmente all_inizio",
    changes="adesso ora trasferito trasferita cambiato venduto nuovo nuova",
    first_person="io mio mia miei mie mi noi nostro nostra ho",
    you_said="tu hai",
)

PORTUGUESE: Final = Language(
    common="o que quando onde quem qual como foi era é eu meu minha com para não fiz fizemos houve",
    months="janeiro|fevereiro|março?|abril?|maio|junho|julho|agosto|setembro|outubro|novembro|"
    "dezembro",
    weekdays="segunda_feira|terça_feira terça|quarta_feira|quinta_feira|sexta_feira sexta|sábado|"
    "domingo",
    seasons="primavera|verão|outono|inverno",
    days="anteontem|ontem|hoje|amanhã|depois_de_amanhã",
    units="hora horas|dia dias|fim_de_semana|semana semanas|mês meses|trimestre|ano anos",
    numbers="um uma|dois duas|três|quatro|cinco|seis|sete|oito|nove|dez|onze|doze",
    ordinals="primeiro primeira|segundo segunda|terceiro terceira|quarto quarta",
    few="alguns algumas uns umas",
    last="passado passada último última últimos últimas",
    this="este esta neste nesta",
    next="próximo próxima próximos próximas que_vem",
    ago_before="há faz",
    ago_after="atrás",
    parts="início começo|meados|final fim",
    articles="o os as de do da",
    during="em no na nos nas durante entre",
    since="desde",
    after="depois após",
    before="antes",
    until="até",
    and_="e ou a",
    past_tense="era eram foi tinha morava costumava",
    asks_when="quando quanto_tempo que_dia",
    asks_earlier="antes anteriormente anterior antigo antiga costumava",
    asks_earliest="originalmente inicialmente",
    changes="agora mudei mudou trocou troquei vendeu vendi já_não novo nova",
    first_person="eu meu minha meus minhas nosso nossa",
    you_said="você tu",
)

DUTCH: Final = Language(
    common="wat wanneer waar wie hoe waarom welke heb hebben heeft is was ik wij we mijn met voor "
    "niet er",
    months="januari|februari|maart|april?|mei?|juni|juli|augustus|september|oktober|november|"
    "december",
    weekdays="maandag|dinsdag|woensdag|donderdag|vrijdag|zaterdag|zondag",
    seasons="lente voorjaar|zomer|herfst najaar|winter",
    days="eergisteren|gisteren gisteravond|vandaag vanochtend vanavond|morgen|overmorgen",
    units="uur|dag dagen|weekend|week weken|maand maanden|kwartaal|jaar jaren",
    numbers="een|twee|drie|vier|vijf|zes|zeven|acht|negen|tien|elf|twaalf",
    ordinals="eerste|tweede|derde|vierde",
    few="een_paar enkele",
    last="vorig vorige afgelopen laatste",
    this="deze dit",
    next="volgend volgende komende",
    ago_after="geleden",
    parts="begin|half midden|eind",
    articles="de het van",
    during="in op tijdens tussen",
    since="sinds vanaf",
    after="na",
    before="vóór",
    until="tot",
    and_="en of",
    past_tense="was waren had hadden heeft heb",
    asks_when="wanneer hoe_lang welke_dag",
    asks_earlier="vroeger eerder voorheen daarvoor oude",
    asks_earliest="oorspronkelijk aanvankelijk eerst",
    changes="nu verhuisd veranderd verkocht gewijzigd niet_meer nieuw nieuwe",
    first_person="ik mijn mij wij onze ons",
    you_said="jij je",
)

LANGUAGES: Final = (ENGLISH, GERMAN, FRENCH, SPANISH, ITALIAN, PORTUGUESE, DUTCH)
"""In order of preference, for a text whose words fit several."""


def phrases(alternatives: str) -> list[str]:
    """The alternatives of a field, folded, with spaces between the words of a phrase."""
    return [fold(each).replace("_", " ") for each in alternatives.split()]


@cache
def phrase_set(alternatives: str) -> frozenset[str]:
    """`phrases` as a set."""
    return frozenset(phrases(alternatives))


@cache
def phrase_pattern(alternatives: str) -> re.Pattern[str]:
    """Finds one of `phrases` in folded words that each have a space on both sides."""
    return re.compile(f" (?:{'|'.join(phrases(alternatives))}) ")


def has_phrase(alternatives: str, words: Iterable[str]) -> bool:
    """Whether folded words contain one of `phrases`."""
    return phrase_pattern(alternatives).search(f" {' '.join(words)} ") is not None
