"""Certificates of every kind, put together field by field, so that they can also be malformed. Keys
and signatures are made by openssl."""

import base64
import datetime
import subprocess
import tempfile


def tlv(tag, *parts):
    body = b"".join(parts)
    if len(body) < 128:
        return bytes([tag, len(body)]) + body
    length = len(body).to_bytes((len(body).bit_length() + 7) // 8, "big")
    return bytes([tag, 0x80 | len(length)]) + length + body


def seq(*parts):
    return tlv(0x30, *parts)


def integer(number):
    return tlv(2, number.to_bytes(number.bit_length() // 8 + 1, "big", signed=True))


def oid(text):
    first, second, *rest = [int(part) for part in text.split(".")]
    body = bytearray()
    for number in [first * 40 + second, *rest]:
        group = [number & 127]
        while number := number >> 7:
            group.append(number & 127 | 128)
        body += bytes(reversed(group))
    return tlv(6, bytes(body))


def bits(data, unused=0):
    return tlv(3, bytes([unused]) + data)


def utc(year, month=1, day=1):
    return tlv(0x17, datetime.date(year, month, day).strftime("%y%m%d000000Z").encode())


NULL = tlv(5)
TRUE = tlv(1, b"\xff")
UTF8, PRINTABLE, T61, IA5, NUMERIC, UNIVERSAL, VISIBLE, BMP = 12, 19, 20, 22, 18, 28, 26, 30
CN, ORGANIZATION, UNIT = "2.5.4.3", "2.5.4.10", "2.5.4.11"


def attribute(kind, value, tag=UTF8):
    return seq(oid(kind), tlv(tag, value if isinstance(value, bytes) else value.encode()))


def name(common, tag=UTF8):
    return seq(tlv(0x31, attribute(CN, common, tag)))


# MARK: extensions

def extension(kind, value, critical=False):
    return seq(oid(kind), TRUE if critical else b"", tlv(4, value))


def basic(is_ca=None, path=None, critical=True):
    return extension("2.5.29.19", seq(TRUE if is_ca else b"",
                                      b"" if path is None else integer(path)), critical)


USAGES = ["digitalSignature", "nonRepudiation", "keyEncipherment", "dataEncipherment", "keyAgreement",
          "keyCertSign", "cRLSign", "encipherOnly", "decipherOnly"]


def usage(*names, critical=True):
    value = sum(1 << (15 - USAGES.index(each)) for each in names)
    body = value.to_bytes(2, "big").rstrip(b"\0")
    unused = (body[-1] & -body[-1]).bit_length() - 1 if body else 0
    return extension("2.5.29.15", bits(body, unused), critical)


PURPOSES = {"any": "2.5.29.37.0", "server": "1.3.6.1.5.5.7.3.1", "client": "1.3.6.1.5.5.7.3.2",
            "code": "1.3.6.1.5.5.7.3.3", "email": "1.3.6.1.5.5.7.3.4",
            "gated": "1.3.6.1.4.1.311.10.3.3", "unknown": "1.3.6.1.4.1.99999.1"}


def purposes(*names, critical=False):
    return extension("2.5.29.37", seq(*[oid(PURPOSES[each]) for each in names]), critical)


def dns(text):
    return tlv(0x82, text if isinstance(text, bytes) else text.encode())


def email(text):
    return tlv(0x81, text.encode())


def uri(text):
    return tlv(0x86, text.encode())


def address(*numbers):
    return tlv(0x87, bytes(numbers))


def alternatives(*names, critical=False):
    return extension("2.5.29.17", seq(*names), critical)


LOCAL = alternatives(address(127, 0, 0, 1), dns("localhost"))


def constraints(permitted=(), excluded=(), critical=True):
    def trees(tag, names):
        return tlv(tag, *[seq(each) for each in names]) if names else b""
    return extension("2.5.29.30", seq(trees(0xA0, permitted), trees(0xA1, excluded)), critical)


# MARK: keys

SIGNATURES = {
    "ecdsa-sha1": ("sha1", "1.2.840.10045.4.1"), "ecdsa-sha224": ("sha224", "1.2.840.10045.4.3.1"),
    "ecdsa-sha256": ("sha256", "1.2.840.10045.4.3.2"),
    "ecdsa-sha384": ("sha384", "1.2.840.10045.4.3.3"),
    "ecdsa-sha512": ("sha512", "1.2.840.10045.4.3.4"),
    "rsa-md5": ("md5", "1.2.840.113549.1.1.4"), "rsa-sha1": ("sha1", "1.2.840.113549.1.1.5"),
    "rsa-sha224": ("sha224", "1.2.840.113549.1.1.14"),
    "rsa-sha256": ("sha256", "1.2.840.113549.1.1.11"),
    "rsa-sha384": ("sha384", "1.2.840.113549.1.1.12"),
    "rsa-sha512": ("sha512", "1.2.840.113549.1.1.13"),
    "pss-sha1": ("sha1", None), "pss-sha256": ("sha256", None), "pss-sha384": ("sha384", None),
    "pss-sha512": ("sha512", None),
    "ed25519": (None, "1.3.101.112"), "ed448": (None, "1.3.101.113"),
    "dsa-sha256": ("sha256", "2.16.840.1.101.3.4.3.2"),
}
HASHES = {"sha1": ("1.3.14.3.2.26", 20), "sha256": ("2.16.840.1.101.3.4.2.1", 32),
          "sha384": ("2.16.840.1.101.3.4.2.2", 48), "sha512": ("2.16.840.1.101.3.4.2.3", 64)}


def algorithm(signature):
    digest, kind = SIGNATURES[signature]
    if kind:
        return seq(oid(kind), NULL if signature.startswith("rsa") else b"")
    kind, salt = HASHES[digest]
    digest = seq(oid(kind), NULL)
    generator = seq(oid("1.2.840.113549.1.1.8"), digest)
    return seq(oid("1.2.840.113549.1.1.10"), seq(
        tlv(0xA0, digest), tlv(0xA1, generator), tlv(0xA2, integer(salt))))


class Key:
    """A private key. `words` are the arguments of `openssl genpkey`."""

    def __init__(self, signature, *words):
        self.signature = signature
        self.pem = subprocess.run(["openssl", "genpkey", *words], capture_output=True,
                                  check=True).stdout
        self.file = tempfile.NamedTemporaryFile(suffix=".pem")
        self.file.write(self.pem)
        self.file.flush()
        self.public = subprocess.run(
            ["openssl", "pkey", "-in", self.file.name, "-pubout", "-outform", "DER"],
            capture_output=True, check=True).stdout

    def sign(self, data, signature):
        digest, kind = SIGNATURES[signature]
        with tempfile.NamedTemporaryFile() as file:
            file.write(data)
            file.flush()
            if digest is None:
                words = ["pkeyutl", "-sign", "-rawin", "-inkey", self.file.name, "-in", file.name]
            else:
                words = ["dgst", f"-{digest}", "-sign", self.file.name]
                if kind is None:
                    words += ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:-1"]
                words.append(file.name)
            done = subprocess.run(["openssl", *words], capture_output=True)
            assert done.returncode == 0, done.stderr
            return done.stdout


def curve(group, signature="ecdsa-sha256"):
    return Key(signature, "-algorithm", "EC", "-pkeyopt", f"ec_paramgen_curve:{group}")


def rsa(size, exponent=65537):
    return Key("rsa-sha256", "-algorithm", "RSA", "-pkeyopt", f"rsa_keygen_bits:{size}", "-pkeyopt",
               f"rsa_keygen_pubexp:{exponent}")


# MARK: certificates

class Certificate:
    """A certificate. `signer` is the certificate of its CA, or None if it is self-signed. `fields` replaces parts of it
    with other bytes."""

    serials = 1000

    def __init__(self, subject, key, signer=None, extensions=(), signature=None, **fields):
        Certificate.serials += 1
        self.key = key
        self.subject = subject if isinstance(subject, bytes) else name(subject)
        signing = fields.get("signing_key") or (signer.key if signer else key)
        signature = signature or signing.signature
        issuer = fields.get("issuer") or (signer.subject if signer else self.subject)
        inner = fields.get("inner") or algorithm(signature)
        listed = tlv(0xA3, seq(*extensions)) if extensions else b""
        body = seq(
            fields.get("version", tlv(0xA0, integer(2))),
            fields.get("serial", integer(Certificate.serials)), inner, issuer,
            seq(fields.get("begin", utc(2020)), fields.get("end", utc(2049))), self.subject,
            fields.get("public") or key.public, fields.get("ids", b""), listed)
        signed = signing.sign(body, signature)
        if fields.get("spoiled"):
            signed = signed[:-1] + bytes([signed[-1] ^ 1])
        self.der = seq(body, algorithm(signature), bits(signed))

    @property
    def text(self):
        return base64.b64encode(self.der).decode()
