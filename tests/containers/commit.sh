#!/usr/bin/env bash
# Tests how a build finds its commit (deploy/commit.rs), in repositories that this script creates.
# tests/containers.rs runs this.
#
# Exits with 77 if git is missing.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
command -v git > /dev/null || { echo "SKIPPED: commit of a build: git is not installed" >&2 && exit 77; }
unset QUARRY_COMMIT "${!GIT_@}"
export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1
export GIT_{AUTHOR,COMMITTER}_NAME=test GIT_{AUTHOR,COMMITTER}_EMAIL=test@example.org

# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"

cp "$root/deploy/commit.rs" .
echo 'mod commit; fn main() -> Result<(), String> { commit::emit() }' > build.rs
rustc --edition 2024 build.rs

# build DIRECTORY [NAME=VALUE…]: runs the script as Cargo does.
build() { (cd "$1" && env "${@:2}" "$scratch/build"); }

# finds COMMIT DIRECTORY [NAME=VALUE…]: an empty COMMIT stands for none.
finds() {
    build "${@:2}" > instructions && [ "$(sed -n 's/^cargo:rustc-env=QUARRY_COMMIT=//p' instructions)" = "$1" ]
}

head_of() { git -C "$1" rev-parse HEAD | cut -c 1-7; }
commit() { git -C "$1" commit --quiet --allow-empty --message "$RANDOM"; }

# reruns DIRECTORY COMMAND…: whether Cargo would run the script again after the command. It does so
# if a watched path is missing, or if the path or anything below it has changed.
reruns() {
    local paths
    mapfile -t paths < <(build "$1" | sed -n 's/^cargo:rerun-if-changed=//p')
    # The timestamps of a file system can be too coarse to distinguish the command from what preceded it.
    find . -exec touch --date '2 minutes ago' {} +
    "${@:2}" || fail "cannot run ${*:2}"
    [ -n "$(cd "$1" && find "${paths[@]}" -mmin -1 2>&1)" ]
}
stays_fresh() { ! reruns "$@"; }

# follows_head WHAT DIRECTORY
follows_head() {
    check "$1 is fresh while nothing changes" stays_fresh "$2" true
    check "$1 is built again after a commit" reruns "$2" commit "$2"
    check "$1 then names that commit" finds "$(head_of "$2")" "$2"
}

# The placeholder is written here, because these sources may themselves come from an archive.
mkdir -p sources/deploy
cp "$root/.gitattributes" sources/
echo "\$Format:%H\$" > sources/deploy/archived-commit
if [ -z "$(tr -d '0-9a-f\n' < "$root/deploy/archived-commit")" ]; then
    say "these sources come from an archive"
else
    check "the repository has the placeholder" cmp {"$root",sources}/deploy/archived-commit
fi

# create_repository DIRECTORY [OPTION…]
create_repository() {
    git init --quiet "$@" && cp -R sources/. "$1" && git -C "$1" add . && commit "$1"
}

create_repository origin
git clone --quiet origin clone
follows_head "a clone" clone
check "a commit on another branch changes nothing" stays_fresh clone git -C clone branch other HEAD~
check "a checkout of another branch does" reruns clone git -C clone checkout --quiet -b topic/one
git -C clone pack-refs --all
follows_head "a clone with packed refs" clone
git -C clone worktree add --quiet ../worktree other
follows_head "a worktree" worktree
git -C clone checkout --quiet --detach
follows_head "a detached HEAD" clone
if create_repository reftable --ref-format=reftable 2> /dev/null; then
    follows_head "a repository with reftables" reftable
fi

mkdir archive
git -C origin archive HEAD | tar -x -C archive
check "an archive names its commit" finds "$(head_of origin)" archive
check "also without git" finds "$(head_of origin)" archive PATH=/nonexistent
check "and stays fresh" stays_fresh archive true
git init --quiet archive && commit archive
check "a packager's repository does not replace that commit" finds "$(head_of origin)" archive

check "a copy without .git has no commit" finds "" sources
check "and stays fresh" stays_fresh sources true
cp -R sources clone/vendored
check "an enclosing repository is ignored" finds "" clone/vendored
check "and so is that of a git hook" finds "" sources "GIT_DIR=$scratch/clone/.git"
check "a clone builds without git" finds "" clone PATH=/nonexistent

check "the variable comes first, and is abbreviated" finds 0123abc clone QUARRY_COMMIT=0123ABCDEF
check "a change of the variable is noticed" grep -qx cargo:rerun-if-env-changed=QUARRY_COMMIT instructions
check "an empty variable names no commit" finds "" sources QUARRY_COMMIT=
check "and does not hide that of a clone" finds "$(head_of clone)" clone QUARRY_COMMIT=
for value in 0123ab v0.2.0-1 0123abc-dirty 0123abç $'0123abc\ncargo:warning=x'; do
    check "rejects ${value@Q}" fails_with "invalid QUARRY_COMMIT" build clone "QUARRY_COMMIT=$value"
done
say passed
