#!/usr/bin/env bash
# The module beside Home Assistant, which is kept off the network.
# HOME_ASSISTANT names the folder in which to install Home Assistant, or to find it.
# programs: hearsay-home
# needs: namespaces deb:mosquitto deb:mosquitto_pub=mosquitto-clients
# minutes: 20
folder=${HOME_ASSISTANT:+$(realpath -m "$HOME_ASSISTANT")}
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../checks/lib/common.sh"

folder=${folder:-$tools/homeassistant}
if [ ! -x "$folder/bin/python" ]; then
    command -v micromamba >/dev/null || lacks "micromamba, for Home Assistant's Python"
    quietly micromamba create -y -p "$folder" -c conda-forge python=3.14 pip
fi
# The others are what its integrations mqtt and recorder import.
quietly "$folder/bin/python" -m pip install homeassistant==2026.12.2 paho-mqtt==2.1.0 SQLAlchemy==2.1.9 \
    fnv-hash-fast==2.0.3 psutil-home-assistant==0.0.1 aiohasupervisor==0.11.0
checks/lib/start isolated -- python3 benches/home/beside_assistant.py "$1" "$folder/bin/python" "${@:2}"
