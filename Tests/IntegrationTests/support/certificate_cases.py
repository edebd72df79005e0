"""The certificates and chains that etcd and ours must accept or reject alike: a table for
testdata/record.py of EtcdNetTests."""

from certificate_maker import (
    BMP, CN, IA5, LOCAL, NULL, NUMERIC, ORGANIZATION, PRINTABLE, T61, UNIT, UNIVERSAL, UTF8, VISIBLE,
    Certificate, Key, address, alternatives, attribute, basic, constraints, curve, dns, email, extension,
    integer, name, oid, purposes, rsa, seq, tlv, uri, usage, utc)

CA_EXTENSIONS = [basic(True), usage("keyCertSign", "cRLSign")]
FUTURE = "1.3.6.1.4.1.99999.7"


class Table:
    def __init__(self):
        self.keys = {
            "leaf": curve("P-256"), "ca": curve("P-256"), "middle": curve("P-256"),
            "P-224": curve("P-224"), "P-384": curve("P-384"), "P-521": curve("P-521"),
            "secp256k1": curve("secp256k1"), "RSA-512": rsa(512), "RSA-768": rsa(768),
            "RSA-1024": rsa(1024), "RSA-2048": rsa(2048), "RSA-3072": rsa(3072),
            "RSA-8208": rsa(8208), "RSA-2048, exponent 3": rsa(2048, 3),
            "Ed25519": Key("ed25519", "-algorithm", "ED25519"),
            "Ed448": Key("ed448", "-algorithm", "ED448"),
        }
        self.bundle = []
        self.cases = {}
        self.root = self.trust(Certificate("root", self.keys["ca"], extensions=CA_EXTENSIONS))
        for part in (self.leaf_keys, self.signatures, self.common_names, self.usages, self.names,
                     self.odd_fields, self.root_cas, self.pinned, self.chains, self.limits,
                     self.policies):
            part()

    def trust(self, certificate):
        self.bundle.append(certificate)
        return certificate

    def add(self, title, *chain, host="127.0.0.1"):
        assert title not in self.cases, title
        self.cases[title] = (chain, host)

    def leaf(self, title, extensions=(LOCAL,), signer=None, key="leaf", subject=None, rest=(),
             host="127.0.0.1", **fields):
        """Adds a certificate signed by `signer`, or by the default root CA. `rest` follows it in the chain."""
        made = Certificate(subject or title, self.keys[key], signer or self.root, extensions, **fields)
        self.add(title, made, *rest, host=host)
        return made

    def middle(self, subject, extensions=CA_EXTENSIONS, signer=None, key="middle", **fields):
        return Certificate(subject, self.keys[key], signer or self.root, extensions, **fields)

    # MARK: parts

    def leaf_keys(self):
        for kind in self.keys:
            if kind not in ("ca", "middle"):
                self.leaf(f"key {kind}", key=kind)

    def signatures(self):
        for kind in ("sha1", "sha224", "sha256", "sha384", "sha512"):
            self.leaf(f"signed with ECDSA, {kind}", signature=f"ecdsa-{kind}")
        by_rsa = self.trust(Certificate("RSA root", self.keys["RSA-2048"], extensions=CA_EXTENSIONS))
        for kind in ("rsa-md5", "rsa-sha1", "rsa-sha224", "rsa-sha256", "rsa-sha384", "rsa-sha512",
                     "pss-sha1", "pss-sha256", "pss-sha384", "pss-sha512"):
            self.leaf(f"signed with {kind}", signer=by_rsa, signature=kind)
        for kind in ("P-224", "P-384", "P-521", "RSA-512", "RSA-768", "RSA-1024", "RSA-8208",
                     "RSA-2048, exponent 3", "Ed25519", "Ed448"):
            signer = self.trust(Certificate(f"{kind} root", self.keys[kind], extensions=CA_EXTENSIONS))
            self.leaf(f"signed by a root with key {kind}", signer=signer)
        old = self.trust(Certificate("SHA-1 root", self.keys["ca"], extensions=CA_EXTENSIONS,
                                     signature="ecdsa-sha1"))
        self.leaf("below a root that signs itself with SHA-1", signer=old)
        self.leaf("spoiled signature", spoiled=True)
        self.leaf("two algorithms", inner=seq(oid("1.2.840.10045.4.3.3")))
        self.leaf("signed by another key", signing_key=self.keys["leaf"])

    def common_names(self):
        for kind, tag, value in [
                ("UTF8String", UTF8, "jörg"), ("PrintableString", PRINTABLE, "joerg"),
                ("T61String", T61, "jörg".encode("latin-1")), ("IA5String", IA5, "joerg"),
                ("BMPString", BMP, "jörg".encode("utf-16-be")),
                ("BMPString with a zero at its end", BMP, "joerg\0".encode("utf-16-be")),
                ("NumericString", NUMERIC, "12 3"),
                ("UniversalString", UNIVERSAL, "joerg".encode("utf-32-be")),
                ("PrintableString with @", PRINTABLE, "a@b"),
                ("PrintableString with * and &", PRINTABLE, "a*&b"),
                ("IA5String with 8 bits", IA5, b"j\xf6rg"),
                ("NumericString with a letter", NUMERIC, "1a")]:
            self.leaf(f"common name: {kind}", subject=name(value, tag))
        parts = [attribute(ORGANIZATION, "o"), attribute(CN, "first"), attribute(CN, "second")]
        self.leaf("two common names", subject=seq(*[tlv(0x31, part) for part in parts]))
        self.leaf("common names in one set", subject=seq(tlv(0x31, *sorted(parts))))
        self.leaf("a set out of order", subject=seq(tlv(0x31, *sorted(parts, reverse=True))))
        self.leaf("no common name", subject=seq(tlv(0x31, attribute(UNIT, "u"))))
        self.leaf("no subject", subject=seq())

    def usages(self):
        for kinds in [("digitalSignature",), ("keyEncipherment", "dataEncipherment"),
                      ("keyAgreement",), ("nonRepudiation",), ("keyCertSign", "cRLSign"),
                      ("decipherOnly",)]:
            self.leaf(f"usage {' '.join(kinds)}", [LOCAL, usage(*kinds)])
        self.leaf("usage keyEncipherment, RSA", [LOCAL, usage("keyEncipherment")], key="RSA-2048")
        for kinds in [("client",), ("server",), ("client", "server"), ("any",), ("email", "any"),
                      ("email",), ("code",), ("unknown",), ("unknown", "client"), ("gated",), ()]:
            self.leaf(f"purpose {' '.join(kinds) or 'none'}", [LOCAL, purposes(*kinds)])
        self.leaf("purpose client, critical", [LOCAL, purposes("client", critical=True)])
        for title, constraint in [("CA:FALSE", basic()), ("CA:TRUE", basic(True)),
                                  ("CA:FALSE with a path length", basic(path=0)),
                                  ("CA:TRUE with path length 0", basic(True, 0))]:
            self.leaf(f"basic constraints {title}", [LOCAL, constraint])

    def names(self):
        here = address(127, 0, 0, 1)
        for title, names in [
                ("an address", [here]), ("another address", [address(192, 0, 2, 1)]),
                ("a name", [dns("localhost")]), ("another address and a name",
                                                 [address(192, 0, 2, 1), dns("localhost")]),
                ("the address as IPv6", [address(*[0] * 10, 255, 255, 127, 0, 0, 1)]),
                ("the address as a name", [dns("127.0.0.1")]), ("a mail address", [email("a@b.test")]),
                ("a URI", [uri("spiffe://a.test/b")]), ("a bad URI", [here, uri("http://a b/%zz")]),
                ("a URI with a bad host", [here, uri("http://a..b/")]),
                ("8 bits in a name", [here, dns(b"\xf6.test")]), ("5 bytes of address",
                                                                  [address(1, 2, 3, 4, 5)]),
                ("a directory name", [here, tlv(0xA4, name("x"))]), ("nothing", [])]:
            self.leaf(f"names: {title}", [alternatives(*names)])
        self.leaf("names: none", [])
        self.leaf("names: none, host as common name", [], subject=name("localhost"), host="localhost")
        self.leaf("names: critical", [alternatives(here, critical=True)])
        self.leaf("names: a directory name, critical",
                  [alternatives(tlv(0xA4, name("x")), critical=True)])
        for text in ["localhost", "LOCALHOST", "localhost.", "*.localhost", "*", "l*", "", "."]:
            self.leaf(f"names: '{text}' for localhost", [alternatives(dns(text))], host="localhost")

    def odd_fields(self):
        self.leaf("expired", end=utc(2021))
        self.leaf("not valid yet", begin=utc(2049))
        self.leaf("times in reverse", begin=utc(2049), end=utc(2020))
        self.leaf("until 9999", end=tlv(0x18, b"99991231235959Z"))
        self.leaf("GeneralizedTime before 2050", end=tlv(0x18, b"20400101000000Z"))
        self.leaf("GeneralizedTime with a fraction", end=tlv(0x18, b"20400101000000.5Z"))
        self.leaf("UTCTime without seconds", end=tlv(0x17, b"4001010000Z"))
        self.leaf("UTCTime with an offset", end=tlv(0x17, b"400101000000+0100"))
        self.leaf("a date that is none", end=tlv(0x17, b"400230000000Z"))
        self.leaf("serial number 0", serial=integer(0))
        self.leaf("negative serial number", serial=integer(-5))
        self.leaf("serial number of 30 bytes", serial=integer(1 << 236))
        self.leaf("version 1", [], version=b"")
        self.leaf("version 1 with extensions", version=b"")
        self.leaf("version 2", [], version=tlv(0xA0, integer(1)))
        self.leaf("version 4", version=tlv(0xA0, integer(3)))
        self.leaf("unique ids", ids=tlv(0x81, b"\0a") + tlv(0x82, b"\0b"))
        self.leaf("unknown extension", [LOCAL, extension(FUTURE, NULL)])
        self.leaf("unknown extension, critical", [LOCAL, extension(FUTURE, NULL, True)])
        self.leaf("an extension twice", [LOCAL, extension(FUTURE, NULL), extension(FUTURE, NULL)])
        self.leaf("key identifier, critical", [LOCAL, extension("2.5.29.14", tlv(4, b"id"), True)])
        self.leaf("authority's identifier of another key",
                  [LOCAL, extension("2.5.29.35", seq(tlv(0x80, b"other")))])
        self.leaf("constraints on a leaf", [LOCAL, constraints([dns("a.test")])])

    def root_cas(self):
        """Adds root CAs to the bundle, each with a leaf certificate."""
        for title, extensions, fields in [
                ("expired", CA_EXTENSIONS, {"end": utc(2021)}),
                ("not valid yet", CA_EXTENSIONS, {"begin": utc(2049)}),
                ("of version 1", [], {"version": b""}),
                ("without basic constraints", [usage("keyCertSign")], {}),
                ("with CA:FALSE", [basic()], {}),
                ("with basic constraints alone", [basic(True, critical=False)], {}),
                ("without usage keyCertSign", [basic(True), usage("digitalSignature")], {}),
                ("with usage none", [basic(True), usage()], {}),
                ("for servers", [*CA_EXTENSIONS, purposes("server")], {}),
                ("for clients", [*CA_EXTENSIONS, purposes("client")], {}),
                ("for any purpose", [*CA_EXTENSIONS, purposes("any")], {}),
                ("for mail", [*CA_EXTENSIONS, purposes("email")], {}),
                ("with path length 0", [basic(True, 0)], {}),
                ("with an unknown critical extension", [*CA_EXTENSIONS, extension(FUTURE, NULL, True)], {}),
        ]:
            signer = self.trust(Certificate(f"root {title}", self.keys["ca"], extensions=extensions,
                                            **fields))
            self.leaf(f"below a root {title}", signer=signer)
            if "path length" in title:
                between = self.middle("too much", signer=signer)
                self.leaf("too long a path below a root", signer=between, rest=[between])
        again = self.trust(Certificate("renewed", self.keys["ca"], extensions=CA_EXTENSIONS, end=utc(2021)))
        self.trust(Certificate("renewed", self.keys["ca"], extensions=CA_EXTENSIONS))
        self.leaf("below a renewed root", signer=again)
        first = self.trust(Certificate("twins", self.keys["middle"], extensions=CA_EXTENSIONS))
        self.trust(Certificate("twins", self.keys["ca"], extensions=CA_EXTENSIONS))
        self.leaf("below one of two roots of a name", signer=first)
        self.trust(self.root)
        unknown = Certificate("stranger", self.keys["ca"], extensions=CA_EXTENSIONS)
        self.leaf("below an unknown root", signer=unknown)
        self.leaf("below an unknown root, shown", signer=unknown, rest=[unknown])
        self.leaf("below an unknown root of a known name", signer=Certificate(
            "root", self.keys["middle"], extensions=CA_EXTENSIONS))
        self.leaf("authority named in another string type", issuer=name("root", PRINTABLE))
        self.leaf("authority named in other letters", issuer=name("ROOT"))

    def pinned(self):
        """Certificates that are trusted themselves, and what their owners sign."""
        for title, extensions, fields in [
                ("that signs itself, CA:FALSE", [LOCAL, basic()], {}),
                ("that signs itself, without constraints", [LOCAL], {}),
                ("that signs itself, version 1", [], {"version": b""}),
                ("that signs itself, CA:TRUE", [LOCAL, basic(True)], {}),
                ("that signs itself, expired", [LOCAL, basic()], {"end": utc(2021)}),
                ("that signs itself, for mail", [LOCAL, basic(), purposes("email")], {}),
                ("that signs itself, for servers", [LOCAL, basic(), purposes("server")], {})]:
            own = self.trust(Certificate(f"pinned {title}", self.keys["leaf"], extensions=extensions,
                                         **fields))
            self.add(f"pinned certificate {title}", own)
            forged = Certificate("root", self.keys["middle"], own, [LOCAL])
            self.add(f"signed by a pinned certificate {title}", forged)
            self.add(f"signed by a pinned certificate {title}, shown", forged, own)
        unknown = Certificate("far", self.keys["ca"], extensions=CA_EXTENSIONS)
        own = self.trust(Certificate("pinned of unknown", self.keys["leaf"], unknown, [LOCAL, basic()]))
        self.add("pinned certificate of an unknown root", own)
        self.add("signed by a pinned certificate of an unknown root",
                 Certificate("root", self.keys["middle"], own, [LOCAL]))
        between = self.trust(self.middle("pinned middle", signer=unknown))
        self.leaf("below a pinned authority of an unknown root", signer=between)
        self.leaf("below a pinned authority, shown", signer=between, rest=[between, unknown])

    def chains(self):
        middle = self.middle("middle")
        leaf = self.leaf("below a middle", signer=middle, rest=[middle])
        self.add("below a middle, not shown", leaf)
        self.add("root shown", leaf, middle, self.root)
        self.add("root shown first", leaf, self.root, middle)
        self.add("middle shown twice", leaf, middle, middle)
        self.add("leaf shown twice", leaf, leaf, middle)
        self.add("something else shown", leaf, Certificate("else", self.keys["leaf"]), middle)
        lower = self.middle("lower", signer=middle, key="P-384")
        low = self.leaf("below two middles", signer=lower, rest=[lower, middle])
        self.add("two middles in reverse", low, middle, lower)
        for title, extensions, fields in [
                ("CA:FALSE", [basic()], {}), ("without constraints", [usage("keyCertSign")], {}),
                ("without usage keyCertSign", [basic(True), usage("digitalSignature")], {}),
                ("expired", CA_EXTENSIONS, {"end": utc(2021)}), ("of version 1", [], {"version": b""}),
                ("for servers", [*CA_EXTENSIONS, purposes("server")], {}),
                ("for clients", [*CA_EXTENSIONS, purposes("client")], {}),
                ("for any purpose", [*CA_EXTENSIONS, purposes("any")], {}),
                ("with SHA-1", CA_EXTENSIONS, {"signature": "ecdsa-sha1"}),
                ("with key RSA-1024", CA_EXTENSIONS, {"key": "RSA-1024"}),
                ("with key P-224", CA_EXTENSIONS, {"key": "P-224"}),
                ("with an unknown critical extension", [*CA_EXTENSIONS, extension(FUTURE, NULL, True)], {}),
        ]:
            between = self.middle(f"middle {title}", extensions, **fields)
            self.leaf(f"below a middle {title}", signer=between, rest=[between])
        narrow = self.middle("narrow", [basic(True, 0), usage("keyCertSign")])
        self.leaf("path length 0, kept", signer=narrow, rest=[narrow])
        below = self.middle("below narrow", signer=narrow, key="P-384")
        self.leaf("path length 0, exceeded", signer=below, rest=[below, narrow])
        late = self.middle("renewed middle", end=utc(2021))
        self.leaf("an expired middle and a good one", signer=late,
                  rest=[late, self.middle("renewed middle")])
        cross = Certificate("cross", self.keys["middle"], Certificate("x", self.keys["ca"]), CA_EXTENSIONS)
        self.leaf("two signatures on one middle", signer=cross, rest=[cross, self.middle("cross")])
        chain = [self.root]
        for number in range(10):
            chain.insert(0, self.middle(f"step {number}", signer=chain[0],
                                        key=["middle", "ca"][number % 2]))
        self.leaf("ten middles", signer=chain[0], rest=chain[:-1])
        one = self.middle("loop one", signer=self.middle("loop two", key="P-384"))
        two = self.middle("loop two", signer=one, key="P-384")
        self.leaf("a loop", signer=one, rest=[one, two])

    def limits(self):
        """Adds intermediate CAs with name constraints."""
        private = [address(10, 0, 0, 0, 255, 0, 0, 0)]
        local = [address(127, 0, 0, 0, 255, 0, 0, 0)]
        for title, limit in [
                ("to localhost", constraints([dns("localhost")])),
                ("to another domain", constraints([dns("a.test")])),
                ("to subdomains", constraints([dns(".localhost")])),
                ("to any name", constraints([dns("")])),
                ("without localhost", constraints(excluded=[dns("localhost")])),
                ("without another domain", constraints(excluded=[dns("a.test")])),
                ("to local addresses", constraints(local)),
                ("to private addresses", constraints(private)),
                ("without local addresses", constraints(excluded=local)),
                ("with a bad mask", constraints([address(10, 0, 0, 0, 255, 0, 255, 0)])),
                ("to mail", constraints([email("a.test")])),
                ("to URIs", constraints([uri("a.test")])),
                ("to a directory", constraints([tlv(0xA4, name("x"))])),
                ("to a directory, not critical", constraints([tlv(0xA4, name("x"))], critical=False)),
                ("to nothing", constraints())]:
            between = self.middle(f"limited {title}", [*CA_EXTENSIONS, limit])
            self.leaf(f"limited {title}", signer=between, rest=[between])
        between = self.middle("limits for all", [*CA_EXTENSIONS, constraints(
            [dns("localhost"), *local, email("a.test"), email("me@b.test"), uri(".a.test")])])
        for title, extra in [
                ("mail of a permitted domain", email("x@a.test")),
                ("mail of a subdomain", email("x@y.a.test")),
                ("a permitted mail address", email("me@B.test")),
                ("another mail address", email("you@b.test")), ("malformed mail address", email("x")),
                ("a permitted URI", uri("https://x.a.test:80/")), ("another URI", uri("https://a.test/")),
                ("a URI with an address", uri("https://127.0.0.1/")), ("a URI without host", uri("urn:a")),
                ("a wildcard", dns("*.localhost")), ("a malformed name", dns("a..b"))]:
            self.leaf(f"under limits: {title}", [alternatives(
                address(127, 0, 0, 1), dns("localhost"), extra)], signer=between, rest=[between])
        self.leaf("under limits: no names", [], signer=between, rest=[between])

    def policies(self):
        def policy(*kinds):
            return extension("2.5.29.32", seq(*[seq(oid(kind)) for kind in kinds]))
        explicit = extension("2.5.29.36", seq(tlv(0x80, b"\0")), True)
        between = self.middle("strict", [*CA_EXTENSIONS, policy("1.2.3"), explicit])
        self.leaf("policy required and there", [LOCAL, policy("1.2.3")], signer=between, rest=[between])
        self.leaf("policy required and missing", signer=between, rest=[between])
        self.leaf("policy required, another there", [LOCAL, policy("1.2.4")], signer=between,
                  rest=[between])
        self.leaf("a policy twice", [LOCAL, policy("1.2.3", "1.2.3")])


def unusual_cas(table):
    """Returns unusual CA certificates, to test whether a member starts with them in its bundle."""
    def made(subject="odd", extensions=(), key="ca", **fields):
        return Certificate(subject, table.keys[key], extensions=[*CA_EXTENSIONS, *extensions], **fields)

    return {
        "nothing odd": made(),
        "negative serial number": made(serial=integer(-1)),
        "no serial number": made(serial=tlv(2)),
        "unsupported curve": made(key="secp256k1"),
        "key identifier, critical": made(extensions=[extension("2.5.29.14", tlv(4, b"id"), True)]),
        "no usage": Certificate("odd", table.keys["ca"], extensions=[basic(True), usage()]),
        "malformed usage": Certificate("odd", table.keys["ca"], extensions=[
            extension("2.5.29.15", NULL)]),
        "malformed purposes": made(extensions=[extension("2.5.29.37", NULL)]),
        "empty constraints": made(extensions=[constraints()]),
        "VisibleString": made(name("odd", VISIBLE)),
        "broken UTF8String": made(name(b"\xf6", UTF8)),
        "BMPString of 3 bytes": made(name(b"\0ab", BMP)),
        "BMPString with a surrogate": made(name(b"\xd8\0", BMP)),
        "a number as name": made(seq(tlv(0x31, seq(oid(CN), integer(5))))),
        "version 4": made(version=tlv(0xA0, integer(3))),
    }
