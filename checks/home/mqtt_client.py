"""A small MQTT 3.1.1 client. It reads only when it is told to, so a check can also play a subscriber that is stuck."""

import itertools
import json
import select
import socket
import struct
from collections.abc import Iterable, Iterator
from typing import NamedTuple

CONNECT, CONNACK, PUBLISH, PUBACK, SUBSCRIBE, SUBACK = 1, 2, 3, 4, 8, 9
TIMEOUT = 60.0
client_numbers = itertools.count()


class Message(NamedTuple):
    topic: str
    payload: bytes
    retain: bool


def text(value: str) -> bytes:
    encoded = value.encode()
    return struct.pack(">H", len(encoded)) + encoded


def packet(kind: int, flags: int, body: bytes) -> bytes:
    header, length = bytearray([kind << 4 | flags]), len(body)
    while length > 127:
        header.append(length & 127 | 128)
        length >>= 7
    return bytes(header) + bytes([length]) + body


def publication(topic: str, payload: object, retain: bool = False, packet_id: int = 0) -> bytes:
    """Encodes a PUBLISH, with QoS 1 if it has a packet id. A payload that is neither bytes nor text becomes JSON."""
    if not isinstance(payload, bytes):
        payload = (payload if isinstance(payload, str) else json.dumps(payload)).encode()
    if packet_id:
        return packet(PUBLISH, 2 | retain, text(topic) + struct.pack(">H", packet_id) + payload)
    return packet(PUBLISH, retain, text(topic) + payload)


class Client:
    """A connection with a clean session. Raises ConnectionError when the broker refuses or closes it."""

    def __init__(self, port: int, password: str = "", user: str = "devices", client_id: str = "") -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.packet_id = 0
        self.poll = select.poll()
        self.poll.register(self.socket, select.POLLIN)
        flags, login = (0xC2, text(user) + text(password)) if password else (0x02, b"")
        client_id = client_id or f"check-{next(client_numbers)}"
        body = text("MQTT") + struct.pack(">BBH", 4, flags, 3600) + text(client_id) + login
        try:
            self.socket.sendall(packet(CONNECT, 0, body))
            if code := self.read_until(CONNACK)[1]:
                raise ConnectionRefusedError(f"CONNACK {code}")
        except OSError:
            self.close()
            raise

    def close(self) -> None:
        self.socket.close()

    def publish(self, topic: str, payload: object, retain: bool = False, timeout: float = TIMEOUT) -> None:
        """Publishes with QoS 1. Raises TimeoutError if no acknowledgement comes."""
        self.packet_id = self.packet_id % 65535 + 1
        self.socket.sendall(publication(topic, payload, retain, self.packet_id))
        self.socket.settimeout(timeout)
        try:
            while self.read_until(PUBACK) != struct.pack(">H", self.packet_id):
                pass
        finally:
            self.socket.settimeout(TIMEOUT)

    def publish_all(self, messages: Iterable[tuple[str, object]], retain: bool = False, batch: int = 200) -> None:
        """Publishes batches with QoS 0. The last message of each has QoS 1, which paces the next."""
        rest = iter(messages)
        while part := list(itertools.islice(rest, batch)):
            self.socket.sendall(b"".join(publication(topic, payload, retain) for topic, payload in part[:-1]))
            self.publish(*part[-1], retain)

    def subscribe(self, topic: str, qos: int = 0) -> None:
        """Subscribes, and discards what precedes the SUBACK."""
        self.request(topic, qos)
        self.read_until(SUBACK)

    def request(self, topic: str, qos: int = 0) -> None:
        """Subscribes without waiting, so that `messages` also has those that precede the SUBACK."""
        self.socket.sendall(packet(SUBSCRIBE, 2, struct.pack(">H", 1) + text(topic) + bytes([qos])))

    def messages(self, silence: float) -> Iterator[Message]:
        """Yields messages until none has come for `silence` seconds."""
        while self.poll.poll(silence * 1000):
            kind, flags, body = self.read_packet()
            if kind != PUBLISH:
                continue
            end = 2 + int.from_bytes(body[:2], "big")
            topic, payload = body[2:end].decode(), body[end:]
            if flags & 6:
                self.socket.sendall(packet(PUBACK, 0, payload[:2]))
                payload = payload[2:]
            yield Message(topic, payload, bool(flags & 1))

    def read_until(self, wanted: int) -> bytes:
        while True:
            kind, _, body = self.read_packet()
            if kind == wanted:
                return body

    def read_packet(self) -> tuple[int, int, bytes]:
        first, length = self.read(1)[0], 0
        for shift in range(0, 28, 7):
            byte = self.read(1)[0]
            length |= (byte & 127) << shift
            if byte < 128:
                break
        return first >> 4, first & 15, self.read(length)

    def read(self, length: int) -> bytes:
        data = bytearray()
        while len(data) < length:
            if not (part := self.socket.recv(length - len(data))):
                raise ConnectionResetError("the broker closed the connection")
            data += part
        return bytes(data)
