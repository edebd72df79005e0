"""The translations of the manual show the same tested commands and outputs as the English pages."""

import re

import pytest

import documents

TRANSLATIONS = sorted(documents.MANUAL.rglob("*.zh.md"))


def untranslated_parts(page):
    """Returns the blocks of a page without what may be translated: comment lines, and the labels of diagrams."""
    def strip(commands):
        if commands.startswith("flowchart"):
            return re.sub(r'"[^"]*"', '""', commands)
        return re.sub(r"(?m)^# .*$", "#", commands)
    return [block._replace(commands=strip(block.commands)) for block in documents.blocks(page)]


def test_translated_pages():
    assert {"backup.zh.md", "migration.zh.md", "restore.zh.md"} <= {page.name for page in TRANSLATIONS}


@pytest.mark.parametrize("translation", TRANSLATIONS, ids=lambda page: page.name)
def test_translation_has_the_blocks_of_its_original(translation):
    original = translation.with_name(translation.name.replace(".zh.md", ".md"))
    assert untranslated_parts(translation) == untranslated_parts(original)
    assert f"]({translation.name})" in original.read_text(), "the original links to its translation"
