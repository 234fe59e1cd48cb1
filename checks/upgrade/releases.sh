# shellcheck shell=bash disable=SC2034 # The checks use the variables.
# The releases that the checks of this area use. They need the git history.
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# Today's programs work with those of the previous release, and refuse those of the one before.
previous=0.1.4
refused=0.1.3
declare -A commits=([0.1.4]=76bf4200 [0.1.3]=7f75236)

# Copies the sources of a release into a new folder: check_out RELEASE FOLDER
check_out() {
    local commit=${commits[$1]}
    git -C "$repository" cat-file -e "$commit^{commit}" ||
        fail "this clone lacks release $1 (commit $commit): run git fetch --unshallow"
    mkdir -p "$2"
    git -C "$repository" archive "$commit" | tar -xm -C "$2"
}
