#!/usr/bin/env bash
# Computes every number of the tables in docs/lab/findings.md again, and fails if one has moved or is missing.
#
#   experiments/answer.sh [--no-docker | --result FOLDER...] [--text-only] [--store] [--limit SECONDS] [--bin DIR]
#
#   --no-docker      skip the rows that need Docker, also where there is one
#   --result FOLDER  take this Docker result of plans/{ladder,traffic}/containers.toml, instead of making it
#   --text-only      compute nothing: only compare findings.md with answer.csv, and the figures' data with their hashes
#   --store          first replace the figures' data in answer/, and draw the figures in docs/lab/figures
#   --limit SECONDS  time after which a command counts as failed (1200)
#   --bin DIR        take the programs from this folder, instead of building them
#
# A row of answer.csv is one value: the section of findings.md and the first cell of its table row (`label`); the
# value and its tolerance, absolute or in %; the command that prints it as CSV; the first cells of its row there,
# or COLUMN=VALUE, joined by `/`, and its column; and `docker` if it needs real containers. No cell may contain a
# comma. In a command, the words RESULT and TRAFFIC stand for the results of these two plans.
#
# The exit code is 0 if nothing failed. Skipped rows are counted separately.
set -euo pipefail
export LC_ALL=C

here=$(dirname -- "$(readlink -f -- "${BASH_SOURCE[0]}")")
root=$(dirname -- "$here")
header=section,label,value,tolerance,command,row,column,needs
containers='experiments/run.sh experiments/plans/ladder/containers.toml --backend docker'
docker=yes result='' traffic='' compute=yes store=no limit=1200 bin=''
passed=0 failed=0 skipped=0

fail() {
    printf 'answer.sh: %s\n' "$*" >&2
    exit 2
}
wrong() {
    printf 'FAILED   %s\n' "$*"
    failed=$((failed + 1))
}

while [ $# -gt 0 ]; do
    case $1 in
        -h | --help) sed -n '2,/^set /s/^# \{0,1\}//p' "${BASH_SOURCE[0]}"; exit 0 ;;
        --no-docker) docker=no ;;
        --text-only) compute=no ;;
        --store) store=yes ;;
        --result | --bin)
            [ -d "${2-}" ] || fail "$1 needs an existing folder"
            case $1:$(head -n 1 -- "$2/records.jsonl" 2>/dev/null) in
                --bin:*) bin=$(readlink -f -- "$2") ;;
                *'"name":"traffic-containers"'*'"backend":"docker"'*) traffic=$(readlink -f -- "$2") ;;
                *'"backend":"docker"'*) result=$(readlink -f -- "$2") ;;
                *) fail "$2 is not a result of the backend docker" ;;
            esac
            shift ;;
        --limit)
            [[ ${2-} =~ ^[1-9][0-9]*$ ]] || fail '--limit needs a number of seconds'
            limit=$2
            shift ;;
        *) fail "unknown option $1: see --help" ;;
    esac
    shift
done
[ "$store$compute" != yesno ] || fail '--store computes, and --text-only does not: give only one'

work=$(mktemp -d)
trap 'rm -rf -- "$work"' EXIT
tr -d '\r' <"$here/answer.csv" | grep . >"$work/table" || fail "$here/answer.csv is missing or empty"
[ "$(head -n 1 "$work/table")" = "$header" ] || fail "answer.csv must begin with $header"
awk -F, 'NF != 8 || $4 !~ /^[0-9]+(\.[0-9]+)?%?$/ && NR > 1 || $8 !~ /^(docker|needs|)$/ { print; exit 1 }' \
    "$work/table" >"$work/bad" ||
    fail "answer.csv: expected 8 cells and a tolerance such as 0.1 or 5%: $(cat "$work/bad")"

# Each row of a table in findings.md must have exactly the values that answer.csv has for it, in their order.
# A last column called "proven" cites theorems, which no command computes.
check_text() {
    local line
    awk -F, '
        function trim(text) { gsub(/^[ *]+|[ *]+$/, "", text); return text }
        FNR == NR { if (FNR > 1) wanted[$1 ": " $2] = wanted[$1 ": " $2] " " $3; next }
        /^#/ { section = $0; sub(/^#+ */, "", section) }
        !/^\|/ { in_body = 0; next }
        !in_body { in_body = /^[-|: ]+$/; if (!in_body) has_proofs = /\| *proven *\|$/; next }
        {
            if (has_proofs) sub(/[^|]*\|$/, "")
            name = section ": " trim(substr($0, 2, index(substr($0, 2), "|") - 1))
            rest = substr($0, index(substr($0, 2), "|") + 2)
            count = split(rest, cells, /\||, | to /)
            stated = ""
            for (i = 1; i <= count; i++) {
                cell = trim(cells[i]); gsub(/,/, "", cell)
                if (cell != "") stated = stated " " cell
            }
            if (stated != wanted[name]) print name ": findings.md states [" stated " ], answer.csv [" wanted[name] " ]"
            seen[name] = 1
        }
        END { for (name in wanted) if (!(name in seen)) print name ": findings.md has no such row" }
    ' "$work/table" "$root/docs/lab/findings.md" >"$work/text"
    while IFS= read -r line; do wrong "$line"; done <"$work/text"
}

hash_of() { cat -- "$@" | sha256sum | cut -d ' ' -f 1; }

# Every table of the figures must be the one that answer/sources.csv describes.
check_data() {
    local file name
    for file in "$here"/answer/*.csv; do
        name=$(basename -- "$file")
        if [ -f "$file" ] && [ "$name" != sources.csv ] &&
            ! grep -qs "^$name,$(hash_of "$file")," "$here/answer/sources.csv"; then
            wrong "answer/$name does not have the hash in answer/sources.csv: restore it, or use --store"
        fi
    done
}

# Runs a command once, within the time limit. Sets `output` to the file with its output, and `trouble` if it failed.
declare -A troubles=()
run() {
    local code=0 words=() word
    output=$work/$(printf '%s' "$1" | hash_of -)
    if [ ! -e "$output" ]; then
        printf '=== %s (%s s)\n' "$1" "$SECONDS" >&2
        # Splits the words and expands their patterns.
        for word in $1; do
            case $word in
                RESULT) words+=("$result") ;;
                TRAFFIC/*) words+=("$traffic/${word#TRAFFIC/}") ;;
                WORK/*) words+=("$work/${word#WORK/}") ;;
                *) words+=("$word") ;;
            esac
        done
        timeout --foreground --kill-after 30 "$limit" "${words[@]}" >"$output" </dev/null || code=$?
        case $code in
            0) ;;
            124 | 137) troubles[$1]="\`$1\` did not end within $limit s" ;;
            *) troubles[$1]="\`$1\` ended with $code"; cat -- "$output" >&2 ;;
        esac
    fi
    trouble=${troubles[$1]-}
}

# Sets `result` to a result of real containers, or `trouble` if making one failed.
run_containers() {
    trouble=''
    [ -z "$result" ] || return 0
    run "$containers --out WORK/results"
    [ -n "$trouble" ] || result=$work/results/latest
}

# The same for `traffic`.
run_traffic() {
    [ -z "$traffic" ] || return 0
    run "${containers/ladder/traffic} --out WORK/traffic"
    [ -n "$trouble" ] || traffic=$work/traffic/latest
}

# Prints the cell of a CSV file in the row that answer.csv describes: cell FILE ROW COLUMN
cell() {
    awk -F, -v row="$2" -v name="$3" '
        function is_wanted(i, pair) {
            for (i = 1; i <= parts; i++)
                if (split(wanted[i], pair, "=") == 2 ? $(place[pair[1]]) != pair[2] : $i "" != wanted[i]) return 0
            return 1
        }
        NR == 1 { parts = split(row, wanted, "/"); for (i = 1; i <= NF; i++) place[$i] = i; next }
        name in place && is_wanted() { count++; found = $(place[name]) }
        END { if (count == 1) print found }
    ' "$1"
}

# Succeeds if a measured value is within the tolerance: agrees MEASURED VALUE TOLERANCE. Words must be equal.
agrees() {
    awk -v measured="$1" -v value="$2" -v tolerance="$3" 'BEGIN {
        number = "^-?[0-9]+([.][0-9]+)?$"
        if (measured !~ number || value !~ number) exit (measured "" != value "")
        most = tolerance ~ /%$/ ? tolerance / 100 * value : tolerance
        exit ((measured - value) ^ 2 > most ^ 2 + 1e-12)
    }'
}

check_numbers() {
    local section label value tolerance command row column needs name measured
    while IFS=, read -r section label value tolerance command row column needs <&3; do
        name="$section: $label: $column" trouble=''
        if [ "$needs" = docker ] && [ "$docker" = no ]; then
            printf 'skipped  %s needs Docker\n' "$name"
            skipped=$((skipped + 1))
            continue
        fi
        case $needs:$command in docker:*TRAFFIC*) run_traffic ;; docker:*) run_containers ;; esac
        [ -n "$trouble" ] || run "$command"
        if [ -n "$trouble" ]; then
            wrong "$name: $trouble"
        elif measured=$(cell "$output" "$row" "$column") && [ -z "$measured" ]; then
            wrong "$name is missing: \`$command\` prints no single row $row with this column"
        elif agrees "$measured" "$value" "$tolerance"; then
            passed=$((passed + 1))
        else
            wrong "$name is $measured, not $value ± $tolerance"
        fi
    done 3< <(tail -n +2 "$work/table")
}

# Keeps a table of the figures with its origin: keep FILE NAME COMMAND SEED COMMIT [PLAN...]
keep() {
    local name=$2 line
    cp -- "$1" "$here/answer/$name"
    line="$name,$(hash_of "$1"),$3,$4,$5"
    shift 5
    {
        echo file,sha256,command,seed,commit,plans_sha256
        { grep -sv "^$name,\|^file," "$here/answer/sources.csv" || true; echo "$line,${1:+$(hash_of "$@")}"; } | sort
    } >"$work/sources"
    cp -- "$work/sources" "$here/answer/sources.csv"
}

store_data() {
    local commit command manifest
    commit=$(git rev-parse HEAD) || fail '--store needs a git checkout, because the data name their commit'
    [ -z "$(git status --porcelain -- '*.rs' '*.toml' Cargo.lock)" ] || fail '--store: commit the code and plans first'
    mkdir -p -- "$here/answer"
    run 'gossip-sim rounds --out WORK/rounds.csv'
    [ -z "$trouble" ] || fail "$trouble"
    keep "$work/rounds.csv" rounds.csv 'gossip-sim rounds --out rounds.csv' 1 "$commit"
    command='gossip-sim cost --csv experiments/plans/cost/*.toml'
    run "$command"
    [ -z "$trouble" ] || fail "$trouble"
    keep "$output" cost.csv "$command" 1 "$commit" experiments/plans/cost/*.toml
    if [ "$docker" = yes ]; then
        run_containers
        [ -z "$trouble" ] || fail "$trouble"
        manifest=$(head -n 1 "$result/records.jsonl")
        [[ $manifest =~ \"seed\":([0-9]+),\"backend\".*\"commit\":\"([^\"]+)\" ]] || fail "$result has no manifest"
        keep "$result/curves.csv" containers.csv "$containers" \
            "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]}" "$result/plan.toml"
    fi
    if [ -f "$here/answer/containers.csv" ]; then
        gossip-analysis answer "$here/answer" --out "$root/docs/lab/figures" >&2
    else
        echo 'answer.sh: the figures are not drawn: answer/containers.csv needs Docker' >&2
    fi
}

if [ "$compute" = yes ]; then
    if [ -z "$bin" ]; then
        cargo build --manifest-path "$root/Cargo.toml" --release >&2 || fail 'the build failed: see above'
        bin=$(readlink -f -- "${CARGO_TARGET_DIR:-$root/target}/release")
    fi
    PATH=$bin:$PATH
    cd -- "$root"
    if [ -n "$result" ]; then
        docker=yes
    elif [ "$docker" = yes ] && ! timeout 20 docker info >/dev/null 2>&1; then
        docker=no
    fi
    [ "$store" = no ] || store_data
fi
check_text
check_data
if [ "$compute" = yes ]; then
    check_numbers
    echo "$passed numbers agree, $failed checks failed, $skipped numbers skipped ($SECONDS s)"
else
    echo "no number was computed; $failed checks of the text and the data failed"
fi
[ "$failed" -eq 0 ]
