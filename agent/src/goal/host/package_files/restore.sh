#!/bin/sh
# Restores missing files. It runs no script of a package, and changes no package database.
#   restore.sh deb|rpm NAME VERSION DOWNLOAD-COMMAND...   for the paths in the file `paths` beside it
#   restore.sh file FROM MODE PATH
set -eu
umask 022
# /run may be too small for a package.
work=/var/lib/quorate-executor/unpacked
rm -rf "$work"
mkdir -p "$work/tree"
trap 'rm -rf "$work"' EXIT
cd "$work"

# place FROM PATH
place() {
  # An administrator may have been faster.
  if [ -s "$2" ]; then return; fi
  directory=${2%/*}
  # containerd must never run half of a program.
  new=$directory/.quorate-new-${2##*/}
  mkdir -p "$directory"
  rm -rf "$new"
  cp --archive --no-preserve=context -- "$1" "$new"
  [ -L "$new" ] || sync "$new"
  mv --force --no-target-directory -- "$new" "$2"
  if command -v restorecon >/dev/null; then restorecon "$directory" "$2"; fi
  sync "$directory"
  case $2 in */systemd/system/*) systemctl daemon-reload ;; esac
  echo "restored $2"
}

if [ "$1" = file ]; then
  install --mode="$3" -- "$2" tree/file
  place tree/file "$4"
  exit
fi

format=$1 name=$2 version=$3
shift 3
if [ "$format" = deb ]; then
  # Mirrors drop a version soon after its successor, and the cache may still have it.
  cached=/var/cache/apt/archives/${name%:*}_$(echo "$version" | sed s/:/%3a/)_$(dpkg --print-architecture).deb
  if ! dpkg-deb --extract "$cached" tree 2>/dev/null; then
    "$@"
    dpkg-deb --extract ./*.deb tree
  fi
else
  "$@"
  file=$name-$version.rpm
  [ -e "$file" ] || mv ./*.rpm "$file"
  # `dnf5 download` checks no signature. The installed header has the digests of all files.
  digests='--queryformat=%{SHA1HEADER} %{SHA256HEADER}'
  if [ "$(rpm --query --nosignature "$digests" --package "$file")" != "$(rpm --query "$digests" "$name-$version")" ]; then
    echo "the downloaded $name-$version is not the installed package" >&2
    exit 1
  fi
  # Minimal installations have neither cpio nor tar.
  rpm --root "$work/tree" --install --nodeps --noscripts --notriggers --noplugins --nosignature "$file"
fi
while IFS= read -r path; do place "tree$path" "$path"; done <"${0%/*}/paths"
