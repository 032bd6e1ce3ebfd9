#!/bin/sh
# conda-tool.sh NAME VERSION: prints a folder for the end of PATH. If the program NAME is not installed, and micromamba
# is, it first fetches the program from conda-forge into that folder.
set -eu
prefix=${XDG_CACHE_HOME:-$HOME/.cache}/dominion/$1-$2
if [ ! -x "$prefix/bin/$1" ] && ! command -v "$1" >/dev/null && command -v micromamba >/dev/null; then
	micromamba create -y -q -p "$prefix" --override-channels -c conda-forge "$1=$2" >&2
fi
echo "$prefix/bin"
