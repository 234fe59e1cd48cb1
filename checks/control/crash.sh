#!/usr/bin/env bash
# Jobs on a demo with 20 hosts, while its server, agents and runners are killed at random.
# Usage: crash.sh PROGRAM [MINUTES]. At the end nothing may have run twice, every accepted job must have ended, each log
# must have what its command wrote, and of the tasks whose runner was not killed at least 95 % must have succeeded.
# programs: hearsay
# minutes: 2
program=$(realpath "$1")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/demo.sh
. "$repository/checks/lib/demo.sh"
use_program "$program"
hearsay demo up 20
cd "$work"
python3 - "$work/bin/hearsay" "${2:-1}" <<'PYTHON'
import http.client, json, os, random, re, signal, subprocess, sys, time, urllib.error, urllib.request
from collections import Counter
from threading import Thread, Timer

program, end = sys.argv[1], time.monotonic() + 60 * float(sys.argv[2])
login = dict(re.findall(r'(\w+) = "(.*)"', open("login.toml").read()))
demo = os.path.realpath("demo") + "/"

# A command writes a line each time it runs. Its output goes to a file first.
SCRIPT = """
cd "$HEARSAY_TASK/../.." || exit
echo $1 >>ran
for i in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20; do
    line="$1 $i $(date)"
    echo "$line" >>output-$1
    echo "$line"
    sleep 0.1
done
"""


def ask(path, body=None, key=""):
    """Repeats a request until the server answers."""
    headers = {"Authorization": f"Bearer {login['token']}", "Idempotency-Key": key, "Content-Type": "application/json"}
    request = urllib.request.Request(f"http://{login['server']}{path}", body and json.dumps(body).encode(), headers)
    while True:
        try:
            return urllib.request.urlopen(request, timeout=10).read()
        except urllib.error.HTTPError as error:
            if error.code != 503:
                sys.exit(f"{path}: {error} {error.read()}")
        except (OSError, http.client.HTTPException):
            pass
        time.sleep(0.2)


def read(file):
    with open(file) as file:
        return file.read().split("\0")[:-1]


def processes(kind):
    """Returns the processes of the demo that are servers, agents or runners, with their folders."""
    found = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            arguments = read(f"/proc/{pid}/cmdline")
        except OSError:
            continue
        if len(arguments) > 2 and arguments[1] == kind and demo in arguments[2]:
            found.append((int(pid), arguments[2].partition(demo)[2]))
    return found


def start(name, arguments, variables):
    with open(f"{demo}{name}.log", "a") as log:
        variables = dict(variable.split("=", 1) for variable in variables)
        subprocess.Popen(arguments, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


killed, killed_runners = Counter(), set()


def kill():
    """Kills processes. Servers and agents start again after at most 3 s, as with systemd."""
    while time.monotonic() < end:
        kind = random.choices(["server", "agent", "runner"], [1, 5, 5])[0]
        if found := processes(kind):
            pid, folder = random.choice(found)
            try:
                arguments, variables = read(f"/proc/{pid}/cmdline"), read(f"/proc/{pid}/environ")
                os.kill(pid, signal.SIGKILL)
            except OSError:
                continue
            killed[kind] += 1
            killed_runners.add(folder)
            if kind != "runner":
                Timer(random.uniform(0, 3), start, [folder, arguments, variables]).start()
        time.sleep(random.uniform(0, 1))


killer = Thread(target=kill)
killer.start()
jobs = {}
while time.monotonic() < end:
    key = f"k{len(jobs)}"
    on = ",".join(f"h{host}" for host in random.sample(range(1, 21), 5))
    stage = {"on": on, "tolerate": 5, "exec": {"command": ["sh", "-c", SCRIPT, "sh", key]}}
    jobs[key] = json.loads(ask("/api/jobs", {"name": key, "stage": [stage]}, key))["id"]
    time.sleep(0.3)
killer.join()
time.sleep(3)
subprocess.run([program, "demo", "up", "20"], check=True)

wrong, reasons = [], Counter()
tasks = lived = succeeded = log_bytes = 0
patience = time.monotonic() + 120
for key, number in jobs.items():
    while (job := json.loads(ask(f"/api/jobs/{number}")))["state"] in ("PENDING", "RUNNING"):
        if time.monotonic() > patience:
            wrong.append(f"job {number} does not end")
            break
        time.sleep(0.2)
    for task in job["stages"][0]["tasks"]:
        host, order, is_successful = task["host"], task["order_number"], task["state"] == "SUCCESSFUL"
        tasks += 1
        if f"{host}/orders/{order}" not in killed_runners:
            lived += 1
            succeeded += is_successful
            reasons[re.sub(r"\d+", "N", task["reason"] or task["state"])] += 1
        log = ask(f"/api/jobs/{number}/log?host={host}") if order else b""
        while task["reported_at"] and len(log) < task["log_bytes"] and time.monotonic() < patience:
            time.sleep(0.2)
            log = ask(f"/api/jobs/{number}/log?host={host}")
        log_bytes += len(log)
        output = f"{demo}{host}/output-{key}"
        written = open(output, "rb").read() if os.path.exists(output) else b""
        is_complete = log == written if is_successful else written.startswith(log)
        if not is_complete or task["reported_at"] and len(log) != task["log_bytes"]:
            wrong.append(f"job {number} on {host}: the log has {len(log)} bytes of {len(written)}, and reported were {task['log_bytes']}")
for host in range(1, 21):
    ran = Counter(open(f"{demo}h{host}/ran")) if os.path.exists(f"{demo}h{host}/ran") else {}
    wrong += [f"job {jobs[key.strip()]} ran {times} times on h{host}" for key, times in ran.items() if times > 1]

print(f"{len(jobs)} jobs with {tasks} tasks on 20 hosts, {log_bytes} bytes of logs")
print("killed:", ", ".join(f"{count} {kind}s" for kind, count in killed.items()))
print(f"{succeeded} of {lived} tasks succeeded whose runner was not killed:", dict(reasons))
if succeeded < 0.95 * lived:
    wrong.append("that is less than 95 %")
if wrong:
    sys.exit("\n".join(["FAILED", *wrong[:20]]))
print("nothing ran twice, every job ended, and all logs are complete")
PYTHON
