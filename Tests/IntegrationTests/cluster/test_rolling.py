"""A rolling restart under load: no watch ends, no event is missing, no lease or lock is lost, and every
error is one after which clients retry. For a longer run: python3 rolling.py 10"""

import pytest

import rolling
import skips
import v3_reference

pytestmark = pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)


def test_rolling_restart():
    skips.require_modules("aetcd", "etcd3")
    problems, reports, _ = rolling.run(rolling.BRIEF, 1)
    assert not problems, "\n".join(problems[:20])
    assert all(sum(report["seen"].values()) > 10 for report in reports.values()), reports
