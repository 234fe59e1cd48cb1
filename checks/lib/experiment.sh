# shellcheck shell=bash disable=SC2154
# Short experiments of the laboratory. Needs common.sh.

# The master keeps its image for the next run.
remove_images() { docker image rm --force "hearsay-node:$label" "hearsay-master:$label" >/dev/null 2>&1; }
at_exit remove_images

# Runs an experiment from its plan to its report, in $work/results: experiment BACKEND FOLDER_OF_PROGRAMS
experiment() {
    local options=()
    [ "$1" = sim ] || options+=(--instance "$label")
    # run.sh builds its usual programs by itself, which is part of the check.
    [ "$2" -ef "$target/release" ] || options+=(--bin "$2")

    step "experiment on $1"
    experiments/run.sh checks/lab/smoke.toml --backend "$1" --out "$work/results" "${options[@]}"
    grep -q '<svg' "$work/results/latest/report.html"
    "$2/gossip-sim" verify "$work/results/latest"
}
