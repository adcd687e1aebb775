#!/bin/bash
# Runs a member with --http, with the command that the argument names. Loads a row, and prints the answer and parts of
# two backups. It needs nothing that a minimal Debian lacks.
set -euo pipefail

dust=$1
folder=$(mktemp -d)

finish() {
    [ $? = 0 ] || cat "$folder/log" >&2
    kill "$pid"
    wait
    rm -r "$folder"
}

# request METHOD PATH [BODY]: prints the body of the response.
request() {
    local body=${3-}
    exec 3<>"/dev/tcp/127.0.0.1/$port"
    printf '%s %s HTTP/1.0\r\nHost: 127.0.0.1:%s\r\nContent-Length: %s\r\n\r\n%s' "$1" "$2" "$port" ${#body} "$body" >&3
    LC_ALL=C sed '1,/^\r$/d' <&3
}

"$dust" serve "$folder/app.db" --bind 127.0.0.1:0 --http 127.0.0.1:0 2>"$folder/log" &
pid=$!
trap finish EXIT
until grep -qs 'leader: member' "$folder/log"; do
    kill -0 $pid
    [ $SECONDS -lt 60 ]
    sleep 0.1
done
port=$(sed -n 's|.*http://127.0.0.1:\([0-9]*\).*|\1|p' "$folder/log" | sed -n 1p)

request POST /db/load "CREATE TABLE notes(value); INSERT INTO notes VALUES('over HTTP')"
echo
request GET '/db/backup?fmt=sql&compress' | gzip -d | grep INSERT
request GET '/db/backup?vacuum' >"$folder/backup.db"
head -c 15 "$folder/backup.db"
echo
