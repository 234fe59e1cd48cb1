"""The module's points in the terms of Home Assistant: where it shows their values, and which services set them."""

from typing import Any

Entity = dict[str, Any]

# By component and suffix: the attribute with the value, and the service that sets it with its parameter.
PARTS = {
    "light.brightness": ("brightness", "turn_on", "brightness_pct"),
    "light.color_temp": ("color_temp_kelvin", "turn_on", "color_temp_kelvin"),
    "light.color": ("rgb_color", "turn_on", "rgb_color"),
    "light.effect": ("effect", "turn_on", "effect"),
    "cover.position": ("current_position", "set_cover_position", "position"),
    "cover.tilt": ("current_tilt_position", "set_cover_tilt_position", "tilt_position"),
    "valve.position": ("current_position", "set_valve_position", "position"),
    "fan.percentage": ("percentage", "set_percentage", "percentage"),
    "fan.preset": ("preset_mode", "set_preset_mode", "preset_mode"),
    "fan.oscillation": ("oscillating", "oscillate", "oscillating"),
    "fan.direction": ("direction", "set_direction", "direction"),
    "siren.duration": ("duration", "turn_on", "duration"),
    "climate": ("state", "set_hvac_mode", "hvac_mode"),
    "climate.target": ("temperature", "set_temperature", "temperature"),
    "climate.current": ("current_temperature", "", ""),
    "climate.preset": ("preset_mode", "set_preset_mode", "preset_mode"),
    "climate.fan_mode": ("fan_mode", "set_fan_mode", "fan_mode"),
    "climate.swing_mode": ("swing_mode", "set_swing_mode", "swing_mode"),
    "climate.action": ("hvac_action", "", ""),
    "climate.humidity": ("current_humidity", "", ""),
    "climate.target_humidity": ("humidity", "set_humidity", "humidity"),
    "update.installed_version": ("installed_version", "", ""),
    "update.latest_version": ("latest_version", "", ""),
    "number": ("state", "set_value", "value"),
    "text": ("state", "set_value", "value"),
    "select": ("state", "select_option", "option"),
}
TRUTH = {"on": True, "off": False, "locked": True, "unlocked": False, "open": True, "closed": False, "jammed": None}


def value(entity: Entity, part: str, kind: str) -> object:
    """Returns the value that a point of this type should have; for an event, the number of its occurrences."""
    if kind == "event":
        return entity["fired"][part.partition(".")[2]]
    raw = entity.get(PARTS[part][0] if part in PARTS else "state")
    if raw is None or raw == "unknown" or kind == "action":
        return None
    match part:
        case "light.brightness":
            return round(raw / 2.55)
        case "light.color_temp":
            return 1_000_000 // raw
        case "light.color":
            # For a white lamp, it computes a colour for its icon.
            return None if entity["color_mode"] == "color_temp" else "#" + bytes(raw).hex()
        case "lock.jammed":
            return raw == "jammed"
    return float(raw) if kind == "number" else TRUTH.get(raw, raw) if kind == "bool" else raw


def call(entity: Entity, part: str, wanted: Any) -> tuple[str, str, dict[str, object]]:
    """Returns the domain, service and data that set a point."""
    domain, data = part.partition(".")[0], {"entity_id": entity["id"]}
    if part == "light.color":
        wanted = list(bytes.fromhex(wanted[1:]))
    elif part == "light.color_temp":
        wanted = 1_000_000 // wanted
    if part in PARTS:
        _, service, parameter = PARTS[part]
        return domain, service, data | {parameter: wanted}
    if isinstance(wanted, bool):
        services = {"lock": ("unlock", "lock"), "valve": ("close_valve", "open_valve")}
        return domain, services.get(domain, ("turn_off", "turn_on"))[wanted], data
    return domain, {"button": "press", "scene": "turn_on"}.get(domain, f"{wanted}_{domain}"), data
