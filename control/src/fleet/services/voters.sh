# Runs on each voter before empty ones may start: SERVICE ROLE [ABSENT_HOST...]
# shellcheck shell=bash
set -e
folder=$HEARSAY_TASK/../../services/$1/$2
# The operation may leave this voter out, and its host may be a new machine.
[ -d "$folder/storage" ] || exit 0
cd "$folder"
if [ -z "$(find storage/ -mindepth 1 -maxdepth 1 ! -name lost+found ! -name myid ! -name 'set-aside-*')" ]; then
    [ $# -gt 2 ] || exit 0
    echo "empty members could outvote ${*:3}, and erase the data there: connect it, or remove it with hearsay host rm"
    exit 1
fi
n=1
while [ -e "set-aside-$n" ]; do n=$((n + 1)); done
rm -rf copying
cp -a storage/. copying || { rm -rf copying && exit 1; }
sync -f copying
mv copying "set-aside-$n"
echo "empty members could outvote this one, so a copy of its data is set aside in $PWD/set-aside-$n"
