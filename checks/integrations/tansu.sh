#!/usr/bin/env bash
# Jobs from Kafka, as in docs/control/inbox.md, with kcat and the broker tansu, also with a login and TLS.
# programs: hearsay
# needs: apt:jq apt:openssl apt:kcat apt:socat conda:librdkafka crate:tansu@0.6.0,libsql
# minutes: 3
# shellcheck source=checks/integrations/kafka-parts.sh
. "$(dirname "${BASH_SOURCE[0]}")/kafka-parts.sh"

# librdkafka 2.0 cannot read tansu's list of API versions.
printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' "$(tool_folder conda librdkafka)/lib" "$(command -v kcat)" |
    install /dev/stdin "$work/bin/kcat"
hash -r
brokers=127.0.0.1:$(free_port)
start_tansu
run guide
# It cannot serve snappy.
run messages gzip lz4 zstd
run via
run crashes kill_tansu start_tansu
run login
