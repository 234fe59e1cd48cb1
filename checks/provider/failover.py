#!/usr/bin/env python3
"""Checks a provider under load while Patroni, NATS and Valkey Sentinel fail over, with the files of home/deploy."""
# programs: hearsay-home
# needs: namespaces deb:initdb=postgresql deb:etcd=etcd-server deb:patroni deb:haproxy
# needs: deb:nats-server conda:valkey-server apt:nft=nftables apt:openssl deb:rclone isolated
# minutes: 10

import time
from concurrent.futures import ThreadPoolExecutor

from home.scene import POWER, Module
from lib.harness import Scene, equal, expect, is_listening, main, run, until
from lib.machines import HOSTS, HUB, Machine, isolate, network
from provider.clusters import DEPLOY, Patroni, Sentinels, keep_routes_busy, postgres_url, start_nats
from provider.engines import Nats, Postgres, Valkey
from provider.recovery import loaded
from provider.roles import PATIENCE, Home, Single, works
from provider.sites import Endpoint, Sites, served

SERVERS = ",".join(HOSTS)


def starts(scene: Scene, home: Home, *flags: object) -> None:
    """Checks that a further process starts and serves a home."""
    start = time.monotonic()
    late = Single(scene, *flags, name=f"late-{home.name}")
    until(lambda: late.request("GET", "/api/devices/plug", key=home.module.key)[0], 200, "a device at the new process")
    print(f"   a new process serves after {time.monotonic() - start:.1f} s ({home.name})")
    late.process.stop()


def add_key(home: Home, name: str) -> str:
    key = str(home.gateway.call("POST", "/api/keys", {"name": name, "role": "member"}, 201, home.module.key)["key"])
    until(lambda: key_status(home.module, key), 200, "the new key at the module", PATIENCE)
    return key


def key_status(server: Module, key: str) -> int:
    return server.request("GET", "/api/session", key=key)[0]


def revoke(home: Home, name: str) -> int:
    return home.remote(f"/api/keys/{name}", "DELETE")[0]


def absent_home(provider: Single) -> tuple[Home, str]:
    """Returns a home with the key `tenant`, whose module is stopped. Only the database will know of a revocation."""
    home = Home(provider, "absent", "default")
    key = add_key(home, "tenant")
    home.module.process.stop()
    return home, key


def primary(scene: Scene) -> None:
    """two failovers, a switchover and a silent standby, with several hosts in the URL and behind HAProxy"""
    patroni = Patroni(scene, network(scene), "hosts", "haproxy")
    haproxy = scene.background("proxy", "haproxy", "-db", "-f", DEPLOY / "haproxy-postgres.cfg")
    until(lambda: haproxy.log.read_text().count("is DOWN"), 2, "the standbys that HAProxy has recognised")
    urls = {"hosts": postgres_url(SERVERS, "hosts?target_session_attrs=read-write")}
    urls["haproxy"] = postgres_url("127.0.0.1:5000", "haproxy")
    flags = {it: ["--database", urls[it], "--nats", Nats(scene).url, "--cache", Valkey(scene).url] for it in urls}
    providers = {name: Single(scene, *flags[name], name=f"provider-{name}") for name in urls}
    homes = [Home(provider, name, "default") for name, provider in providers.items()]
    absent, key = absent_home(providers["hosts"])
    with loaded(homes) as traffic:
        equal(revoke(absent, "tenant"), 204, "the status of a revocation")
        (lost := patroni.primary).silence()
        traffic.recovers("silent primary", time.monotonic(), patroni.await_promotion())
        equal(key_status(absent.gateway, key), 401, "the status for the revoked key")
        for home in homes:
            starts(scene, home, *flags[home.name])
        lost.reconnect()
        patroni.await_standbys()

        with patroni.without_replication():
            status = absent.remote("/api/keys", "POST", {"name": "guest", "role": "member"})[0]
            expect(status in (502, 503), f"a change that no standby has got the status {status}")
        patroni.await_standbys()
        traffic.works()

        (lost := patroni.primary).silence()
        traffic.recovers("second silent primary", time.monotonic(), patroni.await_promotion())
        lost.reconnect()
        patroni.await_standbys()

        with ThreadPoolExecutor() as pool:
            switchover = pool.submit(patroni.control, "switchover", "--candidate", patroni.synchronous().name)
            traffic.recovers("switchover", time.monotonic(), patroni.await_promotion())
            switchover.result()
        patroni.await_standbys()

        patroni.synchronous().silence()
        # Patroni must notice the loss first.
        traffic.recovers("silent synchronous standby", time.monotonic(), limit=30)


def lost_commits(scene: Scene) -> None:
    """with asynchronous replication, modules restore the readings and revocations that a failover has lost"""
    patroni = Patroni(scene, network(scene), "home")
    patroni.control("edit-config", "--quiet", "--set", "synchronous_mode=false")
    until(lambda: patroni.sql("SHOW synchronous_standby_names"), "", "the synchronous standbys")
    provider = Single(scene, "--database", postgres_url(SERVERS, "home?target_session_attrs=primary"))
    home = Home(provider, "first", "default")
    key, (absent, absent_key) = add_key(home, "tenant"), absent_home(provider)
    # This home sends no further reading that would reveal the gap.
    quiet = Home(provider, "quiet", "default")
    with loaded([home], may_forget=True) as traffic:
        with patroni.without_replication():
            equal([revoke(it, "tenant") for it in (home, absent)], [204, 204], "the statuses of the revocations")
            until(lambda: key_status(home.module, key), 401, "the revoked key at the module")
            for it in (home, quiet):
                it.plug.report(-1)
                expect(-1 in it.equal_history(POWER), f"the primary lacks a reading of {it.name}")
            patroni.primary.silence()
        traffic.recovers("silent primary", time.monotonic(), patroni.await_promotion())
        # The guide warns of this. It also proves that commits were lost.
        equal(key_status(provider, absent_key), 200, "the status for a key whose module missed the revocation")
        until(lambda: key_status(provider, key), 401, "the revoked key at the provider", PATIENCE)
        equal(key_status(home.module, key), 401, "the revoked key at the module")
    quiet.equal_history(POWER)


def crossed(scene: Scene, *flags: object) -> list[Home]:
    """Returns two homes at two processes. The commands of each enter at the process that lacks its module."""
    providers = [Single(scene, *flags, name=f"provider-{number}") for number in (1, 2)]
    homes = [Home(provider, name, "default") for provider, name in zip(providers, ("first", "second"), strict=True)]
    homes[1].gateway, homes[0].gateway = providers
    return homes


def nats(scene: Scene) -> None:
    """the NATS server in use dies and returns, and then the one in use goes silent"""
    machines = network(scene)
    for machine in machines:
        start_nats(machine)

    def in_use() -> Machine:
        until(lambda: sum(it.sockets("established", 6222) for it in machines) >= 3, True, "NATS has all routes")
        return max(machines, key=lambda it: it.sockets("established", 4222))

    flags = ["--database", Postgres(scene).url, "--cache", Valkey(scene).url]
    flags += ["--nats", ",".join(f"nats://{host}:4222" for host in HOSTS)]
    homes = crossed(scene, *flags)
    with loaded(homes) as traffic:
        (lost := in_use()).kill()
        traffic.recovers("killed server", time.monotonic())
        start_nats(lost)
        keep_routes_busy(scene)
        traffic.works()
        (lost := in_use()).silence()
        start = time.monotonic()
        # Only a share of the messages goes to the silent server, so a short run of successes proves little.
        time.sleep(25)
        traffic.recovers("silent server", start)
        starts(scene, homes[0], *flags)
        lost.reconnect()
        traffic.recovers("its return", time.monotonic())


def valkey(scene: Scene) -> None:
    """Valkey's primary goes silent with the first Sentinel and returns, the next hands over, and the third dies"""
    sentinels = Sentinels(scene, network(scene))
    flags = ["--database", Postgres(scene).url, "--nats", Nats(scene).url, "--cache", sentinels.url]
    homes = crossed(scene, *flags)
    with loaded(homes) as traffic:
        (lost := sentinels.primary).silence()
        homes[0].plug.report(-1)
        traffic.recovers("silent primary", time.monotonic(), sentinels.await_promotion())
        homes[0].shows(-1)
        starts(scene, homes[0], *flags)
        lost.reconnect()
        sentinels.await_replicas()
        equal(sentinels.ask(lost, 26379, "SENTINEL FAILOVER home"), "+OK\n", "the response to a planned failover")
        start, promotion = time.monotonic(), sentinels.await_promotion()
        # The former primary takes writes until Sentinel has made it a replica.
        sentinels.await_replicas()
        traffic.recovers("planned failover", start, promotion)
        sentinels.primary.kill()
        traffic.recovers("killed primary", time.monotonic(), sentinels.await_promotion())


def whole_site(scene: Scene) -> None:
    """a site loses power together with the primary, and returns as a standby; the second home uses HAProxy"""
    machines = network(scene)
    patroni = Patroni(scene, machines, "home", "eu")
    query = "?target_session_attrs=primary&connect_timeout=2"
    sites = Sites(scene, machines, postgres_url(SERVERS, f"home{query}"), postgres_url(SERVERS, f"eu{query}"))
    lost, *others = sites.all
    # Both modules must connect to the site that will be lost.
    for site in others:
        site.process.stop()
    homes = sites.homes()
    for home, site in zip(homes, others, strict=True):
        site.start()
        home.gateway = site
        works(home, "/api/devices/plug")
    scene.background("proxy", "haproxy", "-db", "-f", DEPLOY / "haproxy.cfg")
    until(lambda: is_listening(7490), True, "HAProxy listens")
    homes[1].gateway = Endpoint(HUB, sites.authority)
    with loaded(homes) as traffic:
        equal((patroni.primary, lost.modules()), (lost.machine, len(homes)), "the primary, and the site's modules")
        lost.machine.vanish()
        traffic.recovers("lost site", time.monotonic(), patroni.await_promotion())
        run(DEPLOY / "backup.sh", f":local:{scene.folder}/away", env=sites.stores)

        start = time.monotonic()
        lost.machine.reconnect()
        patroni.start_etcd(lost.machine)
        patroni.start_patroni(lost.machine)
        lost.boot()
        patroni.await_standbys()
        until(lambda: patroni.status(lost.machine, "replica"), True, "the former primary is a standby")
        print(f"   the site serves and is a standby {time.monotonic() - start:.1f} s after its return")
        traffic.recovers("its return", start)
    served(homes, sites.all)


if __name__ == "__main__":
    isolate()
    main(primary, lost_commits, nats, valkey, whole_site)
