#!/usr/bin/env python3
"""Checks a provider whose engines and broker require logins and TLS."""
# programs: hearsay-home
# needs: deb:initdb=postgresql deb:nats-server deb:influxd=influxdb conda:valkey-server apt:openssl
# needs: deb:mosquitto deb:mosquitto_pub=mosquitto-clients isolated
# minutes: 2

import base64
import contextlib
import http.client
import os
import shutil
import signal
import ssl
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock
from urllib.parse import quote, urlencode

from home.mqtt_client import Client, publication
from home.scene import POWER, Module, Mosquitto, connect, make_certificate
from lib.harness import Scene, equal, expect, free_port, main, run, until
from provider.engines import Engine, Influx, Nats, Postgres, Valkey
from provider.roles import PATIENCE, Home, Single, add_home, names

# Every password has this word, which percent-encoding leaves as it is.
MARK = "s3cret"
PASSWORD = f"{MARK} p@ss:/?#%41&=+,ü"
# No home can have this name, so none can take its place in the file of passwords.
COLLECTOR = "hearsay.collector"
HOME_RIGHTS = "pattern write hearsay/%u/live\npattern write hearsay/%u/readings\npattern read hearsay/%u/down\n"
COLLECTOR_RIGHTS = "topic read hearsay/+/live\ntopic read hearsay/+/readings\ntopic write hearsay/+/down\n"


def basic(user: str, password: str) -> str:
    return base64.b64encode(f"{user}:{password}".encode()).decode()


def is_discreet(text: str, what: str) -> None:
    # In Base64, the first nine bytes of a login do not depend on the rest.
    for secret in (MARK, basic("home", MARK)[:12]):
        expect(secret not in text, f"{what} has a password: {text:.400}")


def logs_are_discreet(scene: Scene) -> None:
    for log in scene.folder.glob("*.log"):
        is_discreet(log.read_text(), log.name)


def logs(server: Module, *parts: str) -> None:
    """Awaits a line that has all these parts."""

    def get() -> bool:
        return any(all(part in line for part in parts) for line in server.process.log.read_text().splitlines())

    until(get, True, f"the log of {server.name} has {parts}", PATIENCE)


def explains(provider: Module, path: str, key: str, *parts: str) -> None:
    """Awaits these parts in the error of a request, and in the log."""
    for part in parts:
        names(provider, path, key, part)
    logs(provider, *parts)


class Discreet(Single):
    """A provider whose responses must not have a password."""

    def request(self, method: str, path: str, body: object = None, key: str = "") -> tuple[int, Any]:
        response = super().request(method, path, body, key)
        is_discreet(f"{self.urls} {response}", f"the response to {method} {path}")
        return response


class Secured(Engine):
    """An engine with a certificate from an authority of its own."""

    form: str
    user = "home"

    def prepare(self) -> list[object]:
        self.authority, self.certificate, self.key = make_certificate(self.scene, f"{self.name}-{self.port}")
        return super().prepare()

    def login(self, password: str = PASSWORD, authority: Path | None = None, user: str | None = None) -> str:
        """Returns a URL for the provider."""
        login = f"{self.user if user is None else user}:{quote(password, safe='')}"
        return self.form.format(f"{login}@127.0.0.1:{self.port}", authority or self.authority)

    def wrong_password(self) -> str:
        return self.login(f"{PASSWORD}!")

    def wrong_authority(self) -> str:
        return self.login(authority=make_certificate(self.scene, "other")[0])


class SecuredPostgres(Secured, Postgres):
    """The user `home` owns a database, and has no other rights."""

    form = "postgres://{}/home?sslmode=verify-full&sslrootcert={}"

    def __init__(self, scene: Scene) -> None:
        super().__init__(scene)
        statements = [f"CREATE USER home PASSWORD '{PASSWORD}'", "CREATE DATABASE home OWNER home"]
        run("psql", self.url, *(f"--command={statement}" for statement in statements))

    def prepare(self) -> list[object]:
        command = super().prepare()
        for file, name in ((self.certificate, "server.crt"), (self.key, "server.key")):
            shutil.chown(shutil.copy(file, self.folder / name), self.folder.owner())
        rules = "host postgres hearsay 127.0.0.1/32 trust\nhostssl home home 127.0.0.1/32 scram-sha-256\n"
        (self.folder / "pg_hba.conf").write_text(rules)
        return [*command, "--ssl=on"]


class SecuredNats(Secured, Nats):
    form = "tls://{}?ca={}"

    def prepare(self) -> list[object]:
        login = ["--user", self.user, "--pass", PASSWORD] if self.user else ["--auth", PASSWORD]
        return [*super().prepare(), *login, "--tls", "--tlscert", self.certificate, "--tlskey", self.key]


class TokenNats(SecuredNats):
    user = ""


class SecuredValkey(Secured, Valkey):
    """The default user has a password, and the user `home` has only the rights that a provider needs."""

    form = "rediss://{}?ca={}"
    rights = "~hearsay:home:* +eval +time +del +expire +hmget +hgetall +hset +hdel +hlen"

    def prepare(self) -> list[object]:
        command, file = super().prepare(), self.folder / "valkey.conf"
        file.write_text(f"""
            requirepass "default {PASSWORD}"
            user home on ">{PASSWORD}" {self.rights}
            tls-port {self.port}
            tls-cert-file {self.certificate}
            tls-key-file {self.key}
            tls-auth-clients no
        """)
        return [command[0], file, *command[1:], "--port", 0]


class SecuredInflux(Secured, Influx):
    """The user `home` may read and write a database that exists, and is no admin."""

    form = "https://{}/home?ca={}"

    def __init__(self, scene: Scene) -> None:
        super().__init__(scene)
        self.query(f"CREATE USER admin WITH PASSWORD '{PASSWORD}' WITH ALL PRIVILEGES")
        self.query(f"CREATE DATABASE home; CREATE USER home WITH PASSWORD '{PASSWORD}'; GRANT ALL ON home TO home")

    def prepare(self) -> list[object]:
        command = super().prepare()
        # The last section is [http].
        with (self.folder / "influxdb.conf").open("a") as file:
            file.write(f"""
                auth-enabled = true
                https-enabled = true
                https-certificate = "{self.certificate}"
                https-private-key = "{self.key}"
            """)
        return command

    def query(self, statement: str) -> str:
        trust = ssl.create_default_context(cafile=self.authority)
        headers = {"authorization": f"Basic {basic('admin', PASSWORD)}"}
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", self.port, timeout=60, context=trust)) as it:
            it.request("POST", "/query?" + urlencode({"db": "home", "q": statement}), headers=headers)
            text = it.getresponse().read().decode()
        expect('"error"' not in text, f"{statement}: {text}")
        return text

    def series(self) -> str:
        return self.query("SHOW SERIES")


def logins(scene: Scene) -> None:
    """with logins and TLS at all engines, homes work in both regions, and old readings and homes are deleted"""
    postgres, influx, nats = SecuredPostgres(scene), SecuredInflux(scene), SecuredNats(scene)
    flags = ["--database", postgres.login(), "--nats", nats.login(), "--cache", SecuredValkey(scene).login()]
    provider = Discreet(scene, *flags, "--series", f"eu={influx.login()}")
    homes = [Home(provider, "first", "default"), Home(provider, "second", "eu")]
    for home in homes:
        home.recovers()
        home.equal_buckets(POWER)

    provider.process.stop()
    provider.command_line += ["--keep", "1s"]
    provider.start()

    def readings(home: Home) -> object:
        status, page = home.remote(home.history_path())
        return page["readings"] if status == 200 else page

    for home in homes:
        until(partial(readings, home), [], f"the old history of {home.name}", PATIENCE)
    expect("home=second" in influx.series(), "InfluxDB lacks the home of its region")
    for home in homes:
        provider.call("DELETE", f"/api/homes/{home.name}", status=204)
    expect("home=second" not in influx.series(), "InfluxDB keeps a deleted home")
    logs_are_discreet(scene)


def without_users(scene: Scene) -> None:
    """a token for NATS and a password for Valkey's default user work"""
    cache = SecuredValkey(scene).login(f"default {PASSWORD}", user="")
    provider = Discreet(scene, "--database", Postgres(scene).url, "--nats", TokenNats(scene).login(), "--cache", cache)
    Home(provider, "first", "default").recovers()
    logs_are_discreet(scene)


def refused_postgres(scene: Scene) -> None:
    """with a wrong password or authority for PostgreSQL, the provider does not start, and says why"""
    postgres = SecuredPostgres(scene)
    for url, cause in ((postgres.wrong_password(), "password"), (postgres.wrong_authority(), "certificate")):
        error = run(scene.program, "provider", "--data", scene.folder / cause, "--database", url, code=1)
        expect("the database" in error and cause in error, f"the error does not name the {cause}: {error}")
        is_discreet(error, "the error")


def refused_nats(scene: Scene) -> None:
    """with a wrong password or authority for NATS, /health and the log say why"""
    nats, flags = SecuredNats(scene), ["--database", Postgres(scene).url, "--cache", Valkey(scene).url]
    for url, cause in ((nats.wrong_password(), "authorization"), (nats.wrong_authority(), "certificate")):
        provider = Discreet(scene, *flags, "--nats", url, name=cause)
        explains(provider, "/health", "", "NATS", cause)
        expect("event:" not in provider.process.log.read_text(), "the client of NATS logs each attempt")
    logs_are_discreet(scene)


def refused_valkey(scene: Scene) -> None:
    """with a wrong password or authority for Valkey, /health and the log say why"""
    valkey = SecuredValkey(scene)
    for url, cause in ((valkey.wrong_password(), "password"), (valkey.wrong_authority(), "certificate")):
        explains(Discreet(scene, "--cache", url, name=cause), "/health", "", "Valkey", cause)
    logs_are_discreet(scene)


def refused_influx(scene: Scene) -> None:
    """with a wrong password or authority for InfluxDB, the history and the logs say why"""
    influx = SecuredInflux(scene)
    for url, cause in ((influx.wrong_password(), "authorization"), (influx.wrong_authority(), "certificate")):
        provider = Discreet(scene, "--series", f"eu={url}", name=cause)
        home = Home(provider, f"{cause}-home", "eu")
        explains(provider, home.history_path(), home.module.key, "InfluxDB", cause)
        logs(home.module, "InfluxDB", cause)
    logs_are_discreet(scene)


class Broker(Mosquitto):
    """Has passwords and rights at three further ports. `plain` is like `public`, but has no TLS."""

    def __init__(self, scene: Scene, collector_rights: str = COLLECTOR_RIGHTS) -> None:
        authority, certificate, key = make_certificate(scene, "broker")
        scene.enter_context(mock.patch.dict(os.environ, SSL_CERT_FILE=str(authority)))
        self.passwords, rights = scene.folder / "passwords", scene.folder / "rights"
        run("mosquitto_passwd", "-c", "-b", self.passwords, COLLECTOR, PASSWORD)
        rights.write_text(f"{HOME_RIGHTS}user {COLLECTOR}\n{collector_rights}")
        self.private, self.public, self.plain = free_port(), free_port(), free_port()
        # Without the first, a home could end another's connection by using its client id.
        own_id, tls = "use_username_as_clientid true", [f"certfile {certificate}", f"keyfile {key}"]
        settings = []
        for port, lines in ((self.private, tls), (self.public, [own_id, *tls]), (self.plain, [own_id])):
            settings += [f"listener {port} 127.0.0.1", f"password_file {self.passwords}", f"acl_file {rights}", *lines]
        super().__init__(scene, *settings)

    def provider(self, password: str = PASSWORD) -> Single:
        url = f"mqtts://{COLLECTOR}:{quote(password, safe='')}@127.0.0.1:{self.private}"
        return Discreet(self.scene, "--broker", url, "--uplink", f"mqtts://127.0.0.1:{self.public}")

    def admit(self, home: Any) -> str:
        """Enters the password of a new home. Returns its token."""
        run("mosquitto_passwd", "-b", self.passwords, home["name"], home["password"])
        self.process.child.send_signal(signal.SIGHUP)
        return str(home["token"])


def broker_rights(scene: Scene) -> None:
    """homes work through mosquitto with passwords and rights, and none reads or writes another's topics"""
    broker = Broker(scene)
    provider = broker.provider()
    third = add_home(provider, "third")
    broker.admit(third)
    homes = [Home(provider, name, "default", broker.admit(add_home(provider, name))) for name in ("first", "second")]
    neighbour = scene.enter_context(contextlib.closing(Client(broker.plain, third["password"], "third", "first")))
    for topic in ("#", "hearsay/+/+", "hearsay/first/down", "$share/collectors/hearsay/+/live"):
        neighbour.subscribe(topic)
    for home in homes:
        home.recovers()
    equal(list(neighbour.messages(0.5)), [], "the messages that a home reads of others")
    # Within the collectors' shared subscription, the neighbour would make mosquitto drop every second message.
    for _ in range(6):
        neighbour.socket.sendall(publication("hearsay/third/live", "own"))
        response = next(neighbour.messages(20), None)
        equal(response and response.topic, "hearsay/third/down", "the topic of the collector's response")
        list(neighbour.messages(0.1))
    observer = connect(scene, broker.port)
    observer.subscribe("#")
    for topic in ("first/live", "first/readings", "first/down", "third/down", "third/live"):
        neighbour.publish(f"hearsay/{topic}", "foreign")
    written = [it.topic for it in observer.messages(0.5) if it.payload == b"foreign"]
    equal(written, ["hearsay/third/live"], "the topics that a home writes")
    expect("lost the provider" not in homes[0].module.process.log.read_text(), "a home has ended another's connection")
    logs_are_discreet(scene)


def broker_passwords(scene: Scene) -> None:
    """a provider and a module say that mosquitto refuses their passwords, and the module joins once it is entered"""
    broker = Broker(scene)
    provider = broker.provider(f"{PASSWORD}!")
    logs(provider, "broker", "refuses the user name or password")
    names(provider, "/health", "", "broker")
    provider.process.stop()
    provider = broker.provider()
    home = add_home(provider, "first")
    module = Module(scene, "--provider", home["token"])
    logs(module, "provider", "refuses the user name or password")
    broker.admit(home)
    logs(module, "connected to the provider")
    expect(home["password"] not in module.process.log.read_text(), "the module's log has its password")
    logs_are_discreet(scene)


if __name__ == "__main__":
    refusals = refused_postgres, refused_nats, refused_valkey, refused_influx
    main(logins, without_users, *refusals, broker_rights, broker_passwords)
