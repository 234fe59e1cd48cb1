#!/usr/bin/env bash
# Jobs from Kafka, as in docs/control/inbox.md, with kcat and librdkafka's mock cluster.
# programs: hearsay
# needs: apt:jq apt:openssl apt:kcat
# minutes: 3
# shellcheck source=checks/integrations/kafka-parts.sh
. "$(dirname "${BASH_SOURCE[0]}")/kafka-parts.sh"

start_mock
counting_job early | send
run guide
run messages gzip snappy lz4 zstd
run producers
run via
run crashes freeze_mock thaw_mock
run no_server
run lost_position
