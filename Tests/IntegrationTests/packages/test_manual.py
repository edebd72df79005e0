"""Every output in the manual belongs to a test, and the translations show the same commands and outputs."""

import re

import pytest

import documents
import harness

TRANSLATIONS = sorted(documents.MANUAL.rglob("*.zh.md"))


def untranslated_parts(page):
    """Returns the blocks of a page without what may be translated: comment lines, and the labels of diagrams."""
    def strip(commands):
        if commands.startswith("flowchart"):
            return re.sub(r'"[^"]*"', '""', commands)
        return re.sub(r"(?m)^# .*$", "#", commands)
    return [block._replace(commands=strip(block.commands)) for block in documents.blocks(page)]


def test_every_output_belongs_to_a_test():
    tests = "".join(path.read_text() for path in (harness.ROOT / "Tests/IntegrationTests").glob("*/*.py"))
    seen = set()
    for page in documents.ENGLISH_PAGES:
        for block in documents.blocks(page):
            assert block.name or block.output is None, f"{page.name} has an output without a name: {block.output}"
            if not block.name:
                continue
            assert block.name not in seen, f"two blocks have the name {block.name}"
            seen.add(block.name)
            # The tests of these blocks find them by their page or by their prefix.
            if page.name not in ("undo.md", "transfer.md") and not block.name.startswith("config-"):
                assert f'"{block.name}"' in tests, f"no test uses the block {block.name} of {page.name}"


@pytest.mark.parametrize("documented, right, wrong", [
    ("healthy: took = 2.1ms", "healthy: took = 900µs", "unhealthy: took = 2.1ms"),
    ("403", "403", "200"),
    ("OK\nOK", "OK\nOK", "OK"),
    ("OK", "OK", "OK\nwarning"),
    ("saved ... twice\n...", "note\nsaved a file twice", "saved a file"),
], ids=["word", "status", "missing line", "extra line", "ellipsis"])
def test_comparison_rejects_another_output(monkeypatch, documented, right, wrong):
    monkeypatch.setitem(documents.NAMED, "sample", documents.Block("output", "sample", "", documented))
    documents.assert_shows("sample", right)
    with pytest.raises(AssertionError):
        documents.assert_shows("sample", wrong)


def test_translated_pages():
    assert {"backup.zh.md", "migration.zh.md", "restore.zh.md"} <= {page.name for page in TRANSLATIONS}


@pytest.mark.parametrize("translation", TRANSLATIONS, ids=lambda page: page.name)
def test_translation_has_the_blocks_of_its_original(translation):
    original = translation.with_name(translation.name.replace(".zh.md", ".md"))
    assert untranslated_parts(translation) == untranslated_parts(original)
    assert f"]({translation.name})" in original.read_text(), "the original links to its translation"
