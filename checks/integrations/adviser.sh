#!/usr/bin/env bash
# docs/control/adviser.md with llama.cpp and a small model.
# The first run downloads the model from Hugging Face. Its advice is useless, so only the form is checked.
# programs: hearsay
# needs: apt:jq apt:curl conda:llama.cpp=*=cpu*
# minutes: 3
# shellcheck source=checks/integrations/inbox.sh
. "$(dirname "${BASH_SOURCE[0]}")/inbox.sh"

step 'llama.cpp and the model'
if [ ! -e "$tools/smol.gguf" ]; then
    provide pip:gguf,huggingface_hub
    quietly python3 checks/integrations/small-model.py "$work/download" "$work/smol.gguf" ||
        lacks 'a model from Hugging Face'
    # conda-forge's build has no fast path for 16-bit floats.
    quietly llama-quantize "$work/smol.gguf" "$work/small.gguf" Q8_0
    mv "$work/small.gguf" "$tools/smol.gguf"
fi
port=$(free_port)
export HEARSAY_LLM_KEY=key-of-the-model
# The model rambles. A bias for the token that ends a JSON string keeps it within the time limit on a slow machine.
end=$(llama-tokenize -m "$tools/smol.gguf" -p '",' --ids --log-disable | jq last)
start llama llama-server -m "$tools/smol.gguf" --offline --host 127.0.0.1 --port "$port" -c 8192 \
    --parallel 1 --threads 1 --temp 0 --repeat-penalty 1.1 --logit-bias "$end+9" --api-key "$HEARSAY_LLM_KEY"
llama=$pid
eventually curl -f "http://127.0.0.1:$port/health"

# Checks that a command fails with a text: fails_with TEXT COMMAND...
fails_with() {
    local out
    ! out=$("${@:2}" 2>&1) || fail "it has succeeded: $out"
    contains "$out" "$1"
}

step 'the guide'
out=$(cd "$work" && guide adviser 1 -e "s/8080/$port/" && guide adviser 2)
echo "$out"
contains "$out" 'No such file or directory'
[ ! -e "$work/fix.toml" ] || hearsay job submit --dry-run "$work/fix.toml"

step 'the form of a reply'
hearsay ask --json 'Is h1 connected?' | tee "$work/advice"
jq -e 'keys - ["job_dropped"] == ["answer", "job"] and (.answer | length > 0 and (startswith("{") | not))
    and (.job == null or (.job.stage | length > 0))' "$work/advice" >/dev/null
[ "$(hearsay job ls --json | wc -l)" = 1 ] || fail 'the adviser has started a job'

step 'failures'
HEARSAY_LLM_KEY=wrong quietly hearsay demo up 3 -- --llm "http://127.0.0.1:$port/v1/" --llm-model local
fails_with '401 Unauthorized' hearsay ask why
quietly hearsay demo up 3 -- --llm "http://127.0.0.1:$port/v2" --llm-model local
fails_with '404 Not Found' hearsay ask why
stop "$llama"
fails_with 'cannot be reached' hearsay ask why
is_not_delayed
! grep "$HEARSAY_LLM_KEY" "$work/login/demo/server.log" || fail 'the log has the key'
