"""The fixed keys and addresses of the session. All of them are public."""

import hashlib

BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"

PHRASES = {
    "": "legal winner thank year wave sausage worth useful legal winner thank yellow",
    "alice": "abandon " * 11 + "about",
    "bob": "zoo " * 11 + "wrong",
}
# The Ed25519 key pairs of RFC 8032, section 7.1, which fix the peer IDs.
IDENTITIES = [
    "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60"
    + "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a",
    "4ccd089b28ff96da9db6c346ec114e0f5b8a319f35aba624da8cf6ed4fb8a6fb"
    + "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c",
    "c5aa8df43f9f837bedb7442f31dcb7b166d38535076f094b85ce3a2e0b4458f7"
    + "fc51cd8e6218a1a38da47ed00230f0580816ed13ba3303ac5deb911548908025",
]


def sha256d(data: bytes) -> bytes:
    return hashlib.sha256(hashlib.sha256(data).digest()).digest()


def base58check(payload: bytes) -> str:
    """Encodes a payload whose first byte is not zero."""
    number = int.from_bytes(payload + sha256d(payload)[:4], "big")
    text = ""
    while number:
        number, digit = divmod(number, 58)
        text = BASE58[digit] + text
    return text


def wif(secret: bytes) -> str:
    return base58check(b"\xef" + secret + b"\x01")


def tprv(seed: bytes) -> str:
    return base58check(bytes.fromhex("04358394") + bytes(9) + seed + b"\0" + sha256d(seed))


def p2pkh(pubkey_hash: bytes) -> str:
    return f"76a914{pubkey_hash.hex()}88ac"


# The secret key 1, which signs the raw transactions.
KEY = wif((1).to_bytes(32, "big"))
PUBKEY = "0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798"
KEY_HASH = bytes.fromhex("751e76e8199196d454941c45d1b3a323f1433bd6")
ADDRESS = base58check(b"\x6f" + KEY_HASH)
SCRIPT = p2pkh(KEY_HASH)

OTHER_KEY = wif((2).to_bytes(32, "big"))
FAUCET_KEY = wif(sha256d(b"Quarry regtest faucet"))
TPRV = tprv(bytes([1] * 32))
OTHER_TPRV = tprv(bytes([2] * 32))

# Addresses whose keys nobody has.
EXTERNAL_ADDRESSES = [base58check(b"\x6f" + bytes([number] * 20)) for number in range(1, 5)]
EXTERNAL = EXTERNAL_ADDRESSES[0]
EXTERNAL_SCRIPT = p2pkh(bytes([1] * 20))

UNKNOWN_HASH = "ab" * 32
# Text that needs each kind of JSON escape, and that has characters which need none.
ODD_TEXT = 'a "quote" \\ / é ☃ 😀 </b>'
