"""Usage: generate.py SEED COUNT pickle|msgpack. See TestAgreesWithSerializers for the output."""

import collections
import datetime
import decimal
import pickle
import pickletools
import random
import sys
from random import choice, randrange

PLAIN = ["user", "id", "a/b~", "@id", "s.", "(u", "x" * 40]
HOSTILE = ["é😀", "\nVuser\nI666\ns.", "\\", "X\4\0\0\0userK\1s.", "h\1"]
BINARY = [b"\x8c\4user\x94K\1u.", b"\x81\xa4user\1", b"\xdf\xff\xff"]
INTEGERS = [0, 2**64 - 1] + [s * 2**n for n in (0, 5, 7, 8, 15, 16, 31, 32, 63) for s in (1, -1)]


class Account:
    pass


class Session(dict):
    pass


class Keywords:
    def __getnewargs_ex__(self):
        return (), {"user": "evil"}


class Generator:
    """Builds one value for a pickle protocol, or for MessagePack if protocol is None."""

    def __init__(self, protocol):
        self.protocol = protocol
        self.pool = []
        self.words = PLAIN + HOSTILE
        self.others = [None, True, False, 1.5, "", "x" * 256, "x" * 257, *BINARY]
        if protocol is None:
            self.others += [msgpack.ExtType(1, b"\x81" * n) for n in (1, 2, 3, 4, 8, 16, 300)]
        else:
            self.others += [{"user", 1}, frozenset(HOSTILE), datetime.datetime(2020, 1, 1), len,
                            decimal.Decimal(1), Keywords(), 1 - 2**64, 2**3000, bytearray(300)]

    def build(self, depth):
        if self.pool and randrange(8) == 0:
            return choice(self.pool)
        if randrange(1000) == 0:  # several batches or frames
            return choice([list(range(2100)), {n: -n for n in range(2100)}, "x" * 70000])
        if randrange(5) >= depth:
            return choice(choice([self.words, INTEGERS, self.others]))
        value = self.container([self.build(depth - 1) for _ in range(randrange(6))])
        self.pool.append(value)
        return value

    def container(self, items):
        kinds = [list, tuple, dict, collections.OrderedDict]
        if self.protocol is not None:
            kinds += [Account, Session]
        kind = choice(kinds)
        if kind in (list, tuple):
            value = kind(items)
        elif kind is Account:
            value = Account()
            vars(value).update((choice(self.words), v) for v in items)
        else:
            value = kind((choice(self.words + [7, -300, ("user",)]), v) for v in items)
        if self.protocol is not None and items and type(items[0]) is list:
            items[0].append(value)  # a cycle
        return value

    def walk(self, value, path):
        members = vars(value) if type(value) is Account else value
        if type(value) in (list, tuple):
            members = dict(enumerate(value))
        if isinstance(members, dict) and members and path.count("/") < 10:
            key = choice(list(members))
            if type(key) is tuple or randrange(20) == 0:
                key = choice(["absent", 9999])
                if type(value) is Account or type(value) in (list, tuple) and key == "absent":
                    return f"{path}/{key}".encode(), b"unreadable"
            step = str(key).replace("~", "~0").replace("/", "~1").replace("@", "~2")
            return self.walk(members.get(key), f"{path}/{step}")
        return path.encode(), self.result(value)

    def result(self, value):
        if value is None or value is False or value == "":
            return b"anonymous"
        if type(value) is str or type(value) is int and abs(value) < 2**64:
            return f"={value}".encode()
        if type(value) is bytes and self.protocol != 2:
            return b"=" + value
        if type(value) is bytearray and self.protocol == 5:
            return b"=" + value
        return b"unreadable"

    def encode(self, value):
        if self.protocol is None:
            return msgpack.packb(value, use_single_float=choice([False, True]))
        data = pickle.dumps(value, self.protocol)
        return data if randrange(8) else pickletools.optimize(data)


_, seed, count, name = sys.argv
if name == "msgpack":
    import msgpack
random.seed(seed)
for i in range(int(count)):
    generator = Generator(2 + i % 4 if name == "pickle" else None)
    root = generator.build(5)
    queries = [field for _ in range(10) for field in generator.walk(root, "@" + name)]
    print(*(field.hex() for field in [generator.encode(root), *queries]))
