#!/usr/bin/env bash
# Agents of 0.1.1 (5318529) with today's behind address translation.
# programs: releases
# needs: namespaces apt:dnsmasq=dnsmasq-base apt:iptables apt:conntrack apt:curl
# minutes: 1
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

HEARSAY_RELEASED=$1/5318529/hearsay checks/agent/networks.sh "$1/new/hearsay" released
