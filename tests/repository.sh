#!/usr/bin/env bash
# Commits the files of this checkout, with their uncommitted changes, to a new repository, and prints its URL.
# Tests install from that URL as users do from the project's.
#
#   url=$(bash tests/repository.sh FOLDER)      FOLDER: an absolute path that does not exist yet
set -euo pipefail
cd "$(dirname "$0")/.."
git init -q -b main "$1"
# The list includes files that were deleted since the last commit.
git ls-files -z --cached --others --exclude-standard | tar -c --null -T - --ignore-failed-read | tar -x -C "$1"
cd "$1"
git add --force .
git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm test
# pip asks for a partial clone, which the usual hosts allow.
git config uploadpack.allowFilter true
echo "file://$1"
