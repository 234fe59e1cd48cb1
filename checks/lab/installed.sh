#!/usr/bin/env bash
# The laboratory runs on Docker without its checkout, installed by Cargo and from its wheel.
# needs: docker pip:maturin
# reads: package:hearsay-lab pyproject.toml experiments/plans uncommitted
# minutes: 15
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/experiment.sh
. "$repository/checks/lib/experiment.sh"

commit=$(git rev-parse HEAD)
export CARGO_TARGET_DIR=$target/installed
quietly git clone "$repository" "$work/checkout"
# Cargo takes any earlier products of our crates for those of the commit, so only dependencies are kept.
quietly cargo clean --locked --workspace --release

step 'cargo install'
quietly cargo install --locked --git "file://$work/checkout" hearsay-lab --root "$work/cargo"

step 'the wheel'
(cd "$work/checkout" && quietly maturin build --release --out "$work/wheels")
python3 -m venv "$work/pip"
quietly "$work/pip/bin/pip" install --no-index "$work"/wheels/*.whl
rm -rf "$work/checkout"

for installation in cargo pip; do
    step "the default plan, installed by $installation"
    mkdir "$work/$installation-folder"
    cd "$work/$installation-folder" || exit
    "$work/$installation/bin/hearsay-lab" run --instance "$label"

    grep -q '<svg' results/latest/report.html
    [ -s results/latest/simulated-fanouts.csv ] || fail 'the report has no simulated fan-outs'
    manifest=$(head -n 1 results/latest/records.jsonl)
    for field in '"backend":"docker"' "\"commit\":\"$commit\"" '"dirty":false'; do
        [[ $manifest == *"$field"* ]] || fail "the manifest lacks $field: $manifest"
    done
done

step 'a program imports the module of the wheel'
PATH=$work/pip/bin:$PATH
hearsay-lab new mine
rm mine/hearsay_lab.py
hearsay-lab run mine/plan.toml --backend sim
