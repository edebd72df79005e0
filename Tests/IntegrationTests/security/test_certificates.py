"""Certificates of every kind are presented to every port, and by peers that a member dials. A certificate must be
accepted exactly if etcd accepted it (EtcdNetTests/testdata/record.py)."""

import json

import harness
from certificate_verdicts import RECORDED, Shown

# BoringSSL rejects these before the chain is verified: keys of P-224, and two forms that RFC 5280 forbids.
STRICTER = {"key P-224", "UTCTime without seconds", "version 1 with extensions"}


def test_same_certificates_are_accepted(closing, tmp_path):
    table = json.loads(RECORDED.read_text())
    cases = table["cases"]
    shown = closing(Shown(table, harness.OURS, tmp_path))
    known = [title for title, case in cases.items() if case["dialled"] is not None]
    found = shown.verdicts(known)
    wrong = [f"{title}, {side}: {verdict} instead of {cases[title][side]}"
             for title, verdicts in found.items() for side, verdict in verdicts.items()
             if verdict != cases[title][side] and (side != "dialled" or title in known)
             and (verdict or title not in STRICTER)]
    assert not wrong
    # The holder of a pinned certificate cannot use its key to sign a certificate for root.
    for side in ("client", "peer"):
        assert found["pinned certificate that signs itself, CA:FALSE"][side]
        assert not found["signed by a pinned certificate that signs itself, CA:FALSE"][side]
