"""Compares the responses of our member with those recorded from releases of etcd (testdata/releases): code, message and
every field, over gRPC and through the gateway."""

import functools

import pytest

import harness
import recordings
import v3_known
from v3_twins import verdict

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="3.4 is another release")
# The marks that make our member emulate each recorded release. It behaves as the newest release by default.
EMULATED = {"3.6.14": [pytest.mark.release("3.6")], "3.7.5": []}


@functools.cache
def recorded(release):
    return recordings.load(recordings.FOLDER / release / "answers.xz")


def check(release, found, total):
    text = verdict(v3_known.unknown(found, release), total)
    if text:
        pytest.fail(text, pytrace=False)


TABLES = [pytest.param(release, through, table, id=f"{release} {table} {through}",
                       marks=EMULATED[release] + [pytest.mark.long] * (release != "3.7.5" and through != "grpc"))
          for release in recordings.releases() for through in ("grpc", "gateway")
          for table in recorded(release)[through]]


@pytest.mark.parametrize("release, through, table", TABLES)
def test_table(release, through, table):
    lines = recorded(release)[through][table]
    check(release, recordings.table_differences(lines, through), len(lines))


@pytest.mark.parametrize("release", [
    pytest.param(release, marks=EMULATED[release]) for release in recordings.releases()])
@pytest.mark.long_except("3.7.5")
def test_streams(release):
    scripts = recorded(release)["streams"]
    check(release, recordings.script_differences(scripts), len(scripts))
