# shellcheck shell=bash disable=SC2154
# Short experiments of the laboratory. Needs common.sh.

# The master keeps its image for the next run.
remove_images() { docker image rm --force "hearsay-node:$label" "hearsay-master:$label" >/dev/null 2>&1; }
at_exit remove_images

# Runs an experiment from its plan to its report, in $work/results: experiment BACKEND
experiment() {
    local instance=(--instance "$label")
    [ "$1" != sim ] || instance=()
    step "experiment on $1"
    experiments/run.sh checks/lab/smoke.toml --backend "$1" --out "$work/results" "${instance[@]}"
    grep -q '<svg' "$work/results/latest/report.html"
    "$target/release/gossip-sim" verify "$work/results/latest"
}
