#!/bin/sh
# Replaces a file atomically, which the executor cannot do in /usr or for another owner.
#   files.sh put PATH BASE64-FILE MODE OWNER | copy PATH FROM | remove PATH
set -eu
action=$1 path=$2
directory=${path%/*}

# Another user's link could lead to any file of root.
part=$directory
while [ -n "$part" ]; do
  if [ -L "$part" ] && [ "$(stat -c %u "$part")" != 0 ]; then
    echo "$part is a symbolic link of another user than root" >&2
    exit 1
  fi
  part=${part%/*}
done
if [ "$action" = remove ]; then exec rm -f -- "$path"; fi

# It gets its owner and mode where no other user can replace it.
staged=${0%/*}/staged
if [ "$action" = put ]; then
  base64 --decode -- "$3" >"$staged"
  chown -- "$5" "$staged"
  chmod -- "$4" "$staged"
else
  cp --archive -- "$3" "$staged"
fi
umask 022
mkdir --parents -- "$directory/"
cd -P -- "$directory/"
new=.quorate-new-${path##*/}
mv --force --no-target-directory -- "$staged" "$new"
[ -L "$new" ] || sync -- "$new"
mv --force --no-target-directory -- "$new" "${path##*/}"
if command -v restorecon >/dev/null; then restorecon -- "$path"; fi
sync .
