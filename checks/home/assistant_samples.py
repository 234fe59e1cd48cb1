"""Entities of every kind with their reports, and the known differences from Home Assistant."""

from dataclasses import dataclass
from typing import Any

NO_WHITES = "a lamp with two whites mixes neither into a colour"
INVERSE = "the conversion from xy is the inverse of that to xy, and rounds instead of truncating"
# The reason for each difference. One that no longer occurs fails the check too.
DIFFERENCES = {
    "firmware category": "an update is never a main function",
    "conditioner class": "the class tells a thermostat's mode from its other texts",
    "02AA00000003_cover_shutter_0 class": "Tasmota calls its covers shutters",
    "nan sensor after report 2": "a sensor that reports nan has no value any more",
    "lock lock after report 2": "a lock keeps its value while it moves",
    "dark light.brightness after report 1": "a lamp that is off shows the brightness to which it returns",
    "json-rgbww light.color set to #336699": NO_WHITES,
    "json-rgbww light.color set to #ffffff": NO_WHITES,
    "json-xy light.color after report 1": INVERSE,
    "json-xy light.color after report 3": INVERSE,
    "json-xy light.color after report 5": INVERSE,
    "basic-xy light.color after report 1": INVERSE,
}


@dataclass
class Sample:
    """An entity. `name` is its unique id in Home Assistant; `device` and `point` are its ids in the module."""

    name: str
    device: str
    point: str
    descriptions: dict[str, Any]
    reports: list[tuple[str, object]]


def entity(kind: str, name: str, *reports: object, **options: object) -> Sample:
    """A report is a payload for the topic `~`, or a pair of topic and payload."""
    common = {"~": name, "uniq_id": name, "dev": {"ids": name, "name": name}, "stat_t": "~", "cmd_t": "set/~"}
    messages = [report if isinstance(report, tuple) else (name, report) for report in reports]
    return Sample(name, name, f"{kind}.x", {f"homeassistant/{kind}/{name}/x/config": common | options}, messages)


def field(path: str) -> str:
    return "{{ value_json." + path + " }}"


def wired(template: str, *keys: str) -> dict[str, str]:
    """Returns the short options of parts that have a topic for commands, and a field in the state."""
    options: dict[str, str] = {}
    for key in keys:
        options |= {f"{key}_cmd_t": f"set/{key}/~", f"{key}_stat_t": "~", f"{key}_{template}": field(key)}
    return options


def json_light(mode: str, *colors: dict[str, float]) -> Sample:
    on = {"state": "ON", "brightness": 102, "color_temp": 250, "effect": "fire"}
    reports = [on | {"color_mode": shown, "color": color} for color in colors for shown in (mode, "color_temp")]
    modes = [mode, "color_temp"]
    return entity("light", f"json-{mode}", *reports, schema="json", sup_clrm=modes, effect=True, fx_list=["fire"])


def basic_light(mode: str, color: str) -> Sample:
    report, parts = {"on": "ON", "bri": 40, mode: color}, wired("val_tpl", "bri", mode)
    return entity("light", f"basic-{mode}", report, stat_val_tpl=field("on"), bri_scl=100, **parts)


def tasmota(n: int, name: str, point: str, *reports: object, topic: str = "stat/{}/RESULT", **options: Any) -> Sample:
    mac = f"02AA0000000{n}"
    config = {"ip": "127.0.0.1", "dn": mac, "fn": [None] * 8, "hn": mac, "mac": mac, "md": "Generic", "sw": "14.0.0"}
    config |= {"t": mac, "ft": "%prefix%/%topic%/", "tp": ["set", "stat", "tele"], "onln": "Online", "ofln": "Offline"}
    parts = {"state": ["OFF", "ON", "TOGGLE", "HOLD"], "rl": [0], "swc": [-1], "swn": [None], "btn": [0], "sho": [0]}
    flags = {"ty": 0, "if": 0, "lk": 1, "lt_st": 0, "ver": 1, "so": dict.fromkeys(OPTIONS.split(), 0)}
    sensors = {"sn": options.pop("sn", {}), "ver": 1}
    start = f"tasmota/discovery/{mac}"
    descriptions = {f"{start}/config": config | parts | flags | options, f"{start}/sensors": sensors}
    messages = [(topic.format(mac), report) for report in reports]
    will = f"tele/{mac}/LWT"
    return Sample(f"{mac}_{name}", mac, point, descriptions | {will: "Online"}, [*messages, (will, "Offline")])


def shared_devices() -> list[Sample]:
    """Entities with one MAC address, with one id, and in the description of a whole device."""
    samples = [entity("sensor", name, name, dev={"cns": [["mac", "02:00:00:00:00:01"]]}) for name in ("box-t", "box-h")]
    board = {"ids": "board"}
    for n in (1, 2):
        relay = entity("switch", f"relay{n}", "ON", "OFF", dev=board)
        trigger = {"atype": "trigger", "t": "~", "type": "press", "stype": f"key{n}", "pl": "down"}
        for sample in relay, entity("device_automation", f"key{n}", "down", "up", "down", dev=board, **trigger):
            sample.device, sample.point = "board", sample.point + ("" if n == 1 else f"@{sample.name}")
            samples.append(sample)
    whole = {"dev": board, "o": {"name": "check"}, "stat_t": "part", "cmps": {"y": {"p": "sensor", "uniq_id": "part"}}}
    return [*samples, Sample("part", "board", "sensor.y", {"homeassistant/device/b/config": whole}, [("part", "a")])]


OPTIONS = "4 11 13 17 20 30 68 73 80 82 114 117"
TEMPLATES = [
    "value_json.t | timestamp_local",
    "(value_json.t + 0.25) | timestamp_utc",
    "value_json.t | timestamp_custom('%a %d %b %Y, %I:%M %p %z')",
    "value_json.t | as_datetime | as_local",
    "as_timestamp(value_json.iso) - 60 * 2",
    "(as_local(as_datetime(value_json.iso)) + timedelta(days=1, minutes=5)).isoformat()",
    "as_datetime(value_json.t) - as_datetime(value_json.iso)",
    "strptime('31.01.2026 07:08', '%d.%m.%Y %H:%M').replace(second=9)",
    "strptime('31.01.2026', '%d.%m.%Y').weekday()",
    "(now() - utcnow()).total_seconds() | abs < 5 and now().year > 2020",
    "dict.from_keys(zip(['a', 'b'], value_json.iso | regex_findall('(\\d+)-(\\d+)') | first)) | to_json",
    "(value_json.t / 7) | round(2)",
]
# fmt: off
SAMPLES = [
    entity("sensor", "meter", "12.5", "None", "13", unit_of_meas="kWh", dev_cla="energy", stat_cla="total_increasing"),
    entity("sensor", "nan", "1", "nan", unit_of_meas="W"),
    entity("sensor", "error", {"e": "E4"}, {"e": ""}, val_tpl=field("e"), ent_cat="diagnostic"),
    entity("sensor", "away", ("up", "online"), "here", ("up", "offline"), avty_t="up"),
    entity("binary_sensor", "door", "ON", "off", "OFF", "None", dev_cla="door"),
    entity("switch", "plug", "1", "0", pl_on="go", stat_on="1", stat_off="0", cmd_tpl="<{{ value }}>"),
    entity("lock", "lock", "LOCKED", "UNLOCKING", "JAMMED", "UNLOCKED"),
    entity("number", "period", "5", "90", "None", min=1, max=60, ent_cat="config"),
    entity("select", "program", "eco", "other", "fast", ops=["eco", "fast"]),
    entity("button", "bell", pl_prs="ring"),
    entity("scene", "evening", pl_on="3"),
    entity("text", "display", "hello", "", cmd_tpl='{"text": "{{ value }}"}'),
    entity("siren", "horn", "ON", {"state": "OFF"}),
    entity("siren", "warning", cmd_tpl='{"warning": {"mode": "{{ value }}", "duration": {{ duration | d(10) }} } }'),
    entity("event", "remote", *({"event_type": kind} for kind in "abca"), "a", {}, evt_typ=["a", "b"]),
    entity("update", "firmware", "1.9.0", *(("latest", it) for it in ("1.10.0", "1.9.0", "1.8.1", "1.9.0-beta1", "x")),
           {"installed_version": "99", "latest_version": "100"}, l_ver_t="latest", dev_cla="firmware"),
    entity("valve", "tap", "open", {"state": "closed"}, pl_stop="STOP", dev_cla="water"),
    entity("valve", "mixer", "50", {"position": 200}, pos=True, pos_open=200),
    entity("cover", "garage", "opening", "open", "closed", dev_cla="garage"),
    entity("cover", "blind", {"at": 30, "tilt": 90}, stat_t="unused", pos_t="~", pos_tpl=field("at"),
           set_pos_t="set/at/~", tilt_cmd_t="set/tilt/~", tilt_status_t="~", tilt_status_tpl=field("tilt"),
           tilt_max=180),
    entity("fan", "fan", {"on": "ON", "pct": 2, "osc": "oscillate_on", "dir": "reverse", "pr_mode": "eco"},
           {"on": "OFF", "pct": 0, "osc": "oscillate_off", "pr_mode": None}, stat_val_tpl=field("on"), spd_rng_max=3,
           pr_modes=["eco"], **wired("val_tpl", "pct", "osc", "dir", "pr_mode")),
    entity("climate", "conditioner",
           {"mode": "cool", "temp": 21.5, "fan_mode": "low", "swing_mode": "on", "hum": 50, "pr_mode": "away", "t": 24,
            "h": 61, "act": "cooling"},
           {"pr_mode": "none"}, pr_modes=["away"], act_t="~", act_tpl=field("act"), curr_temp_t="~",
           curr_temp_tpl=field("t"), current_humidity_topic="~", current_humidity_template=field("h"),
           **wired("stat_tpl", "mode", "temp", "fan_mode", "swing_mode"), **wired("state_tpl", "hum"),
           **wired("val_tpl", "pr_mode")),
    json_light("rgb", {"r": 16, "g": 32, "b": 48}),
    json_light("rgbw", {"r": 255, "g": 0, "b": 30, "w": 100}),
    json_light("rgbww", {"r": 255, "g": 0, "b": 30, "c": 0, "w": 0}),
    json_light("hs", {"h": 200, "s": 60}, {"h": 360, "s": 100}),
    json_light("xy", {"x": 0.611, "y": 0.375}, {"x": 0.2, "y": 0.15}, {"x": 0.323, "y": 0.329}),
    basic_light("rgb", "255,10,0"),
    basic_light("hs", "120,50"),
    basic_light("xy", "0.4,0.5"),
    entity("light", "dark", {"state": "OFF", "brightness": 51}, schema="json", brightness=True),
    entity("light", "templated", {"on": "on", "level": 51, "rgb": [255, 0, 102]}, schema="template", cmd_off_tpl="0",
           cmd_on_tpl="{{ [brightness | d(0), red | d(0), green | d(0), blue | d(0), hue | d(0)] }}",
           stat_tpl=field("on"), bri_tpl=field("level"), r_tpl=field("rgb[0]"), g_tpl=field("rgb[1]"),
           b_tpl=field("rgb[2]")),
    *(entity("sensor", f"template{n}", {"t": 1782900000, "iso": "2026-03-28T12:00:00Z"}, val_tpl="{{ " + it + " }}")
      for n, it in enumerate(TEMPLATES)),
    *shared_devices(),
    tasmota(1, "switch_relay_0", "switch.1", {"POWER": "ON"}, {"POWER": "OFF"}, rl=[1]),
    tasmota(2, "light_light_0", "light.1", {"POWER": "ON", "Dimmer": 40, "HSBColor": "200,60,40"}, rl=[2], lt_st=3),
    tasmota(3, "cover_shutter_0", "cover.1", {"Shutter1": {"Position": 30, "Direction": 0}}, rl=[3, 3]),
    tasmota(4, "sensor_sensor_ENERGY_Total", "sensor.ENERGY.Total", {"ENERGY": {"Total": 2.5}}, topic="tele/{}/SENSOR",
            sn={"ENERGY": {"Total": 1}}),
]
# fmt: on
