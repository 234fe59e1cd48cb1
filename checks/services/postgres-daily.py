#!/usr/bin/env -S python3 -B
"""A service of Debian's PostgreSQL in daily use: settings, passwords, promotions, failures, and the guide's backup."""
# programs: hearsay
# needs: isolated apt:pg_ctlcluster=postgresql
# minutes: 15

import contextlib
import os
import re
import shutil
import signal

from lib.harness import Failure, Scene, equal, expect, main, proc_files, run, until
from services.clients import HOSTS, Writer
from services.psql import Postgres
from services.service import PASSWORD, Service, starts

PORT = 15432


class Database(Service):
    """The service `db`, with its primary on h1, and standbys on h2 and h3. Without `password`, it generates one."""

    def __init__(self, scene: Scene, *settings: str, password: str | None = PASSWORD) -> None:
        # If root runs this check, the members run as the user postgres.
        scene.folder.chmod(0o711)
        super().__init__(scene, "db", PORT)

        self.flags = ["--stack", "postgres", f"--set=port={PORT}", *(f"--set={setting}" for setting in settings)]
        if password:
            self.write_secrets(POSTGRES_PASSWORD=password)
            self.flags += ["--env-file", str(self.secrets)]
        self.run("add", *self.flags, "--on", "h1,h2,h3")

        password = password or self.demo.run("service", "password", "db").strip()
        self.client = Postgres([f"127.0.0.1:{PORT + offset}" for offset in range(HOSTS)], password)

    def sql(self, host: str, statement: str) -> str:
        return self.client.query(f"127.0.0.1:{self.port + self.members('offset')[host]}", statement)

    def accepts(self, host: str, password: str) -> bool:
        own, self.client.password = self.client.password, password
        try:
            return self.sql(host, "SELECT 1") == "1"
        except Failure:
            return False
        finally:
            self.client.password = own

    def fill(self, first: int) -> None:
        """Inserts 1,000 numbers."""
        self.sql(self.host_of("primary"), f"INSERT INTO numbers SELECT generate_series({first}, {first + 999})")

    def count(self, host: str) -> int:
        return int(self.sql(host, "SELECT count(*) FROM numbers"))

    def await_rows(self, count: int) -> None:
        self.settle()
        hosts = list(self.members("role"))
        until(lambda: [self.count(host) for host in hosts], [count] * len(hosts), f"the rows of {hosts}")

    def postmaster(self, host: str) -> int:
        return int((self.storage(host) / "data/postmaster.pid").read_text().split()[0])

    def signal_server(self, host: str, number: signal.Signals) -> None:
        """Sends a signal to all processes of a member's server. SIGKILL is a crash without any farewell."""
        postmaster = self.postmaster(host)
        children = [pid for pid, status in proc_files("status") if f"\nPPid:\t{postmaster}\n" in status]
        for pid in (postmaster, *children):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def cut_stream(self, host: str) -> None:
        """Keeps a standby from streaming until `mend_stream`."""
        self.sql(host, "ALTER SYSTEM SET primary_conninfo = ''; SELECT pg_reload_conf()")
        until(lambda: self.sql(host, "SELECT count(*) FROM pg_stat_wal_receiver"), "0", f"the streams of {host}")

    def mend_stream(self, host: str) -> None:
        self.sql(host, "ALTER SYSTEM RESET primary_conninfo; SELECT pg_reload_conf()")

    def set_primary_back(self) -> None:
        """Leaves the service stopped, with 1,000 rows on the standbys, and an earlier copy without them on h1."""
        data = self.storage("h1") / "data"
        self.run("stop")
        run("cp", "-a", data, self.demo.folder / "older")
        self.run("start")
        self.fill(0)
        self.await_rows(1000)

        self.run("stop")
        data.rename(self.demo.folder / "newer")
        (self.demo.folder / "older").rename(data)

    def furthest_standby(self) -> str:
        """Returns a standby that no other is ahead of. The primary must be down."""
        standbys = [host for host, role in self.members("role").items() if role == "standby"]
        return max(standbys, key=lambda host: int(self.sql(host, "SELECT pg_last_wal_receive_lsn() - '0/0'")))

    def empty_storage(self, *hosts: str) -> None:
        """Deletes the members' files, also under a running server."""
        for host in hosts:
            data = self.storage(host) / "data"
            shutil.rmtree(data.rename(data.with_name("lost")), ignore_errors=True)

    def set_aside(self) -> list[str]:
        """Returns the hosts that have set data aside."""
        return [host for host in self.members("role") if any(self.storage(host).glob("set-aside-*/data"))]


def changes(scene: Scene) -> None:
    """A client loses no write through a restart, good and bad settings, a new standby, and planned promotions."""
    db = Database(scene)
    with Writer(db.client) as writer:
        writer.take_pause()
        equal(starts(db.run("restart")), ["h2", "h3", "h1"], "the order of a restart")
        print(f"the longest pause in a restart: {writer.take_pause():.1f} s")

        # A standby needs at least the primary's max_connections, so the order depends on the direction.
        equal(starts(db.run("set", "conf.max_connections=150")), ["h2", "h3", "h1"], "the order of a rise")
        equal(starts(db.run("set", "conf.max_connections=50")), ["h1", "h2", "h3"], "the order of a fall")
        equal([db.sql(host, "SHOW max_connections") for host in ("h1", "h3")], ["50", "50"], "the setting")

        equal(starts(db.run("set", "conf.work_mem=much", state="FAILED", says='"work_mem"')), [], "the restarts")
        refusal = db.run("set", "hba=host all all nonsense", state="FAILED", says="end-of-line before authentication")
        equal(starts(refusal), [], "the restarts")
        db.run("set", "conf.port=1", state="", says="port")
        db.run("grow", "--role", "standby=h4")

        writer.take_pause()
        for host in ("h4", "h2", "h1"):
            db.run("promote", host, says="no write was lost")
        print(f"the longest pause in a promotion: {writer.take_pause():.1f} s")

        db.run("shrink", "--on", "h3")
        db.settle()
        writer.verify([0, 1, 3])
    equal(db.set_aside(), [], "the members that needed a new copy")


def missed_limits(scene: Scene) -> None:
    """A standby that was kept down while max_connections rose and fell returns with the present value."""
    db = Database(scene, "conf.max_connections=150", "synchronous_standbys=0")
    for first, values in ((0, [50]), (1000, [200, 50])):
        db.run("stop", "--on", "h3")
        for value in values:
            db.run("set", f"conf.max_connections={value}")
        db.fill(first)

        db.run("start", "--on", "h3")
        equal(db.sql("h3", "SHOW max_connections"), "50", f"the setting after {values}")
        db.await_rows(first + 1000)


def passwords(scene: Scene) -> None:
    """A new password is rolled back with its change, and ends the old one. All members also follow a new port."""
    db = Database(scene)
    db.write_secrets(POSTGRES_PASSWORD="second:*")
    # Only a running server shows that this is wrong.
    db.run("set", "conf.max_wal_senders=0", "--ready", "10s", state="ROLLED_BACK")
    db.settle()
    equal([db.accepts("h1", it) for it in (PASSWORD, "second:*")], [True, False], "the passwords after a rollback")

    db.run("restart")
    db.client.password = "second:*"
    db.fill(0)
    db.await_rows(1000)
    equal([db.accepts(host, PASSWORD) for host in ("h1", "h2", "h3")], [False] * 3, "the old password")
    expect("second" not in db.demo.run("service", "logs", "db", "-n", "1000"), "the log has the password")

    db.run("promote", "h3", says="no write was lost")
    equal(starts(db.run("set", "port=15532")), ["h3", "h1", "h2"], "the order of a new port")
    db.port = 15532
    db.fill(1000)
    db.await_rows(2000)

    db.write_secrets()
    db.run("restart", state="FAILED", says="needs a password")


def synchronous(scene: Scene) -> None:
    """With the default of a synchronous standby, no change stalls the commits, and a crash loses none."""
    db = Database(scene)
    db.run("set", "synchronous_standbys=3", state="FAILED", says="no commit would end")

    with Writer(db.client) as writer:
        # The primary still lists this standby as streaming.
        db.signal_server("h2", signal.SIGSTOP)
        try:
            db.run("restart", "--on", "h3", "--ready", "1s", state="ROLLED_BACK", says="0 other standbys confirm")
        finally:
            db.signal_server("h2", signal.SIGCONT)

        db.run("set", "synchronous_standbys=2")
        db.run("restart", "--on", "h3", "--ready", "1s", state="ROLLED_BACK", says="needs all its standbys")
        db.run("set", "synchronous_standbys=1")

        db.cut_stream("h2")
        writer.take_pause()
        db.disconnect("h1")
        db.signal_server("h1", signal.SIGKILL)
        db.mend_stream("h2")
        db.run("promote", "h2", "--accept-loss", state="ROLLED_BACK", says="the standby on h3 has more data")
        db.run("promote", "h2", "--force", state="ROLLED_BACK", says="--accept-loss")
        db.run("promote", "h3", says="has all its synchronous commits")

        writer.take_pause()
        db.revive()
        db.settle()
        writer.verify([0, 1, 2])


def growth(scene: Scene) -> None:
    """The second standby makes commits synchronous, and a promotion trusts only what the primary really did."""
    db = Database(scene)
    db.run("shrink", "--on", "h3")
    until(lambda: db.sql("h1", "SHOW synchronous_standby_names"), "", "the synchronous standbys of two members")
    db.run("grow", "--role", "standby=h4")
    until(lambda: db.sql("h1", "SHOW synchronous_standby_names"), 'ANY 1 ("h2", "h4")', "those of three members")

    db.sql("h1", "ALTER SYSTEM SET synchronous_commit = off; SELECT pg_reload_conf()")
    until(lambda: "unsafe: " in db.members("detail")["h1"], True, "the status of the primary", 60)
    for host in ("h2", "h4"):
        until((db.storage(host).parent / "root/synchrony").read_text, "0\n", f"what {host} has seen", 60)

    db.signal_server("h1", signal.SIGKILL)
    db.run("promote", "h2", "--force", state="ROLLED_BACK", says="may lose the writes that h1 acknowledged")


def death(scene: Scene) -> None:
    """Without a synchronous standby, a promotion names the loss. The former primary returns with its data aside."""
    db = Database(scene, "synchronous_standbys=0")
    db.fill(0)
    db.await_rows(1000)

    # An idle primary writes WAL too. h2 is cut off last, since its promotion is refused if h3 has received more.
    for host in ("h3", "h2"):
        db.cut_stream(host)
    db.fill(1000)
    db.disconnect("h1")
    db.signal_server("h1", signal.SIGKILL)
    for host in ("h2", "h3"):
        db.mend_stream(host)

    # systemd runs this step before it starts a member.
    guard = [scene.program, "step", "guard-member", db.storage("h1").parent]
    run(*guard, env={"HEARSAY_HOST": "h1"})
    db.run("promote", "h2", state="ROLLED_BACK", says="may lose the writes that h1 acknowledged after")
    db.run("promote", "h2", "--accept-loss", says="may have lost the writes that h1 acknowledged after")
    expect("0 standbys confirm" in run(*guard, code=1, env={"HEARSAY_HOST": "h1"}), "the former primary would start")

    db.fill(2000)
    db.revive()
    db.await_rows(2000)
    equal(db.members("role"), {"h1": "standby", "h2": "primary", "h3": "standby"}, "the roles")
    equal(db.set_aside(), ["h1"], "the members that have set data aside")


def hung_primary(scene: Scene) -> None:
    """A primary that hangs is not taken for dead, and one that wakes after a promotion stops accepting writes."""
    db = Database(scene)
    db.fill(0)
    db.await_rows(1000)

    db.signal_server("h1", signal.SIGSTOP)
    try:
        db.run("promote", "h2", "--accept-loss", state="ROLLED_BACK", says="may still run, but does not respond")
        db.disconnect("h1")
        db.run("promote", db.furthest_standby(), says="has all its synchronous commits")
    finally:
        db.signal_server("h1", signal.SIGCONT)

    def is_standby() -> bool:
        try:
            return db.sql("h1", "SELECT pg_is_in_recovery()") == "t"
        except Failure:
            # The server restarts in order to step down, which can happen during this query.
            return False

    until(is_standby, True, "the former primary has stepped down without its agent", 90)
    db.revive()
    db.fill(1000)
    db.await_rows(2000)


def added_again(scene: Scene) -> None:
    """After a promotion and `rm`, the first `add` is refused, and one with the present roles serves the data."""
    db = Database(scene)
    db.fill(0)
    db.run("promote", "h2")
    db.fill(1000)
    db.run("stop")
    db.run("start")
    db.run("rm")

    db.run("add", *db.flags, "--old-data=keep", "--on", "h1,h2,h3", state="FAILED", says="primary=h2")
    db.run("rm")
    db.run("add", *db.flags, "--old-data=keep", "--role", "primary=h2", "--role", "standby=h1,h3")
    db.fill(2000)
    db.await_rows(3000)


def far_behind(scene: Scene) -> None:
    """A standby that fell too far behind says what to do."""
    db = Database(scene)
    # With this setting from the start, the checkpoint of one standby's copy could delete the WAL of the other's.
    db.run("set", "wal_keep_size=0")
    db.fill(0)
    db.await_rows(1000)

    db.cut_stream("h3")
    for first in (1000, 2000, 3000):
        db.fill(first)
        db.sql("h1", "SELECT pg_switch_wal()")
        until(lambda: db.count("h2"), db.count("h1"), "the rows of h2")
        db.sql("h1", "CHECKPOINT")
    db.mend_stream("h3")
    until(lambda: "shrink h3 and grow it again" in db.members("detail")["h3"], True, "the advice for h3", 90)
    db.run("shrink", "--on", "h3")
    db.run("grow", "--role", "standby=h3")
    db.await_rows(4000)


def lose_storage(db: Database, hosts: list[str], is_stopped: bool) -> None:
    """Empties the storage of some members, the primary's among them, which no `start` may then initialise."""
    if is_stopped:
        db.run("stop")
    db.empty_storage(*hosts)
    if not is_stopped:
        until(lambda: all("is lost" in db.members("detail")[host] for host in hosts), True, "the status", 30)

    equal(starts(db.run("start", "--force", state="FAILED", says="promote")), [], "the members that have started")
    equal([list(db.storage(host).glob("data")) for host in hosts], [[]] * len(hosts), "the new data")


def lost_primary(scene: Scene) -> None:
    """Running or stopped, a primary with empty storage is repaired by a promotion, which loses nothing."""
    db = Database(scene)
    for rows, is_stopped, lost, heir in ((0, False, "h1", "h2"), (1000, True, "h2", "h3")):
        db.fill(rows)
        db.await_rows(rows + 1000)
        lose_storage(db, [lost], is_stopped)

        # The standbys may differ by a record that is no commit, and then the refusal names the one to promote.
        output = db.begin("promote", heir).communicate()[0]
        if ahead := re.search(r"the standby on (h\d) has more data", output):
            output = db.run("promote", ahead[1])
        expect("has all its synchronous commits" in output and "SUCCESSFUL" in output, output)
        db.await_rows(rows + 1000)
        if db.host_of("primary") != heir:
            db.run("promote", heir)


def lost_majority(scene: Scene) -> None:
    """Running or stopped, the only member that still has data serves it again, once the user accepts the risk."""
    db = Database(scene)
    for rows, is_stopped, lost, heir in ((0, False, ["h1", "h2"], "h3"), (1000, True, ["h3", "h2"], "h1")):
        db.fill(rows)
        db.await_rows(rows + 1000)
        lose_storage(db, lost, is_stopped)

        db.run("promote", heir, "--force", state="ROLLED_BACK", says="--accept-loss")
        db.run("promote", heir, "--force", "--accept-loss")
        db.await_rows(rows + 1000)


def lost_standbys(scene: Scene) -> None:
    """Standbys with empty storage copy the primary."""
    db = Database(scene)
    for rows, is_stopped in ((0, False), (1000, True)):
        db.fill(rows)
        if is_stopped:
            db.run("stop")
        db.empty_storage("h2", "h3")
        db.run("start", "--force")
        db.await_rows(rows + 1000)


def older_primary(scene: Scene) -> None:
    """Standbys keep their data from a primary that is an older copy, and an interrupted promotion can be repeated."""
    db = Database(scene)
    db.set_primary_back()
    db.run("start", "--ready", "15s", state="FAILED", says="it has writes that the primary lacks")
    db.run("promote", "h2", state="ROLLED_BACK", says="may each have writes that the other lacks")
    db.run("promote", "h2", "--force", state="ROLLED_BACK", says="may lose the writes that only h1 has")
    db.run("promote", "h2", "--force", "--accept-loss")
    db.await_rows(1000)
    equal(db.set_aside(), ["h1"], "the members that have set data aside")

    # This is the state after a promotion that has ended once the primary had stepped down.
    db.fill(1000)
    (db.storage("h2") / "data/standby.signal").touch()
    os.kill(db.postmaster("h2"), signal.SIGINT)
    until(lambda: "it has stepped down" in db.members("detail")["h2"], True, "the advice for h2", 90)
    db.run("promote", "h3", says="no write was lost")
    db.await_rows(2000)


def forked_primary(scene: Scene) -> None:
    """A standby does not follow an older copy of its primary, even if that has written more than it had lost."""
    db = Database(scene, "synchronous_standbys=0")
    db.set_primary_back()
    for host in ("h2", "h3"):
        db.disconnect(host)
    db.run("start", "--skip-absent")
    for first in (1000, 2000):
        db.fill(first)

    db.revive()
    db.run("start", "--ready", "15s", state="FAILED", says="it has writes that the primary lacks")
    equal(db.sql("h2", "SELECT min(number), max(number) FROM numbers"), "0|999", "the rows of the standby")


def backup(scene: Scene) -> None:
    """The guide's steps back the data up from a standby, and restore it on all members."""
    db = Database(scene, password=None)
    db.run("promote", "h2")
    db.fill(0)
    db.await_rows(1000)
    db.follow_guide("Back PostgreSQL up")

    db.sql("h2", "TRUNCATE numbers")
    db.run("promote", "h3")
    db.follow_guide("Restore PostgreSQL")
    db.await_rows(1000)

    db.fill(1000)
    db.run("promote", "h1", says="no write was lost")
    db.await_rows(2000)


if __name__ == "__main__":
    failures = [death, hung_primary, far_behind, older_primary, forked_primary]
    losses = [lost_primary, lost_majority, lost_standbys]
    main(changes, missed_limits, passwords, synchronous, growth, *failures, *losses, added_again, backup)
