# SPDX-License-Identifier: GPL-2.0-or-later
"""Writes the name of a VM in the characters that a definition accepts."""
import re
import unicodedata

NAME_MAX = 59  # tools/csvadm/vm/request.c
SPELLINGS = dict(pair.split(":") for pair in """
    ß:ss æ:ae œ:oe þ:th ð:d ı:i ŋ:ng ə:e ー:
    а:a б:b в:v г:g д:d е:e ж:zh з:z и:i й:y к:k л:l м:m н:n о:o п:p р:r с:s т:t у:u ф:f х:kh ц:ts ч:ch ш:sh щ:shch
    ъ: ы:y ь: э:e ю:yu я:ya є:ye і:i ї:yi ґ:g ђ:dj ј:j љ:lj њ:nj ћ:c џ:dz ѕ:dz
    α:a β:v γ:g δ:d ε:e ζ:z η:i θ:th ι:i κ:k λ:l μ:m ν:n ξ:x ο:o π:p ρ:r σ:s ς:s τ:t υ:y φ:f χ:ch ψ:ps ω:o""".split())
# Unicode's names of these characters contain their spelling.
SPELLED = re.compile(r"(?:LATIN SMALL LETTER|HANGUL SYLLABLE|(?:HIRA|KATA)[GK]ANA LETTER(?: SMALL)?) (\w+)( WITH .*)?")


def spell(character: str) -> str | None:
    """None: it is a letter or digit without a spelling in ASCII."""
    if character.isascii():
        return character
    if unicodedata.combining(character):
        return ""
    small = character.lower()[0]
    spelling = SPELLINGS.get(small)
    if spelling is None and (named := SPELLED.fullmatch(unicodedata.name(small, ""))):
        spelling = named[1].lower()
    if spelling is None and (base := unicodedata.normalize("NFD", small)[0]) != small:
        spelling = spell(base)
    if spelling is None and character.isdecimal():
        spelling = str(int(character))
    if spelling is None:
        return None if character.isalnum() else " "
    return spelling.capitalize() if character.isupper() else spelling


def plain_name(name: str) -> str:
    """The result is "" if a letter would be lost, because the rest may not tell which VM this is."""
    letters = list(map(spell, unicodedata.normalize("NFKC", name)))
    if None in letters:
        return ""
    text = re.sub(r"[^A-Za-z0-9._-]+", "-", "".join(filter(None, letters)))
    return text.lstrip("._-")[:NAME_MAX].rstrip("-").removesuffix(".ini")
