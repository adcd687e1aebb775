#!/bin/bash
# Runs three members with the `dust` on PATH, kills the leader, writes without it and starts it again. Then prints the
# rows of each member. The argument says what runs the SQL: "dust" or "sqlite3", which loads libdust by its bare name.
# It uses fixed ports, so run it in a network namespace of its own.
set -euo pipefail

client=$1
declare -A pid
cd "$(mktemp -d)"

finish() {
    [ $? = 0 ] || tail -n 20 ./*.log >&2
    kill "${pid[@]}"
    wait
}
trap finish EXIT

sql() {
    if [ "$client" = sqlite3 ]; then
        sqlite3 -cmd '.load libdust' -cmd '.timeout 30000' "file:$1.db?consistency=linearizable" "$2"
    else
        dust sql "$2" "$1.db" --json | sed -n 's/.*"value": *"\([^"]*\)".*/\1/p'
    fi
}

wait_for() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || return 1
        sleep 0.1
    done
}

serve() {
    dust serve "$1.db" "${@:2}" 2>"$1.log" &
    pid[$1]=$!
    wait_for grep -qs 'leader: member' "$1.log"
}

has_three_voters() {
    [ "$(sql 1 "SELECT count(*) || '' AS value FROM dust_members WHERE role = 'voter'")" = 3 ]
}

has_both_rows() {
    [ "$(sql "$1" "SELECT count(*) || '' AS value FROM notes")" = 2 ]
}

serve 1 --bind 127.0.0.1:4001
serve 2 --bind 127.0.0.1:4002 --join 127.0.0.1:4001
serve 3 --bind 127.0.0.1:4003 --join 127.0.0.1:4001
wait_for has_three_voters
sql 2 "CREATE TABLE notes(value); INSERT INTO notes VALUES('before the kill')"

leader=$(sql 2 "SELECT substr(address, -1) AS value FROM dust_members WHERE is_leader")
kill -9 "${pid[$leader]}"
wait "${pid[$leader]}" 2>/dev/null || true
sql $((leader % 3 + 1)) "INSERT INTO notes VALUES('after the kill')"

rm "$leader.log"
serve "$leader"
for member in 1 2 3; do
    wait_for has_both_rows $member
    sql $member "SELECT value FROM notes"
done
