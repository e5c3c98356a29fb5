#!/bin/sh
# Usage: make.sh HOLDFAST NAME, where HOLDFAST is a release's program and NAME its commit.
# Writes NAME-wal.tar.gz and NAME-bolt.tar.gz for TestReleasedData. Each contains:
#   n1/           the data directory of a stopped node, with a snapshot and log entries after it
#                 (lock "kept" is in the snapshot, "late" only in the log, "gone" released in the log)
#   backup.tar    a backup of the same locks
#   *.json        what the release reported about the locks, the directory, the backup and any history
# If the release has protocol version 2, the keys "snap/..." and "log/..." use all its features, and the
# log also contains a restore. If it has "lock --once", completed.json lists the jobs that have a marker.
#
# If the release has "holdfast pause", NAME-paused.tar.gz contains two data directories with the lock "kept" and a pause
# of three hours: log/ has the pause only in its log, and snapshot/ has it in a snapshot.
#
# NAME-setup.tar.gz contains prod/, as "holdfast setup" wrote it. Its keys are for tests only. If the release
# can revoke credentials, prod/ has settings too, and leaked/ is a revoked directory of the client "billing".
# If it has cluster.sh, that script has written prod/client-hosts.
# NAME-fence-*.sql are the SQL fences of that commit, except those that an earlier fixture already has.
set -eu
bin=$1 name=$2 out=$(cd "$(dirname "$0")" && pwd) tmp=$(mktemp -d) node=
trap '[ -z "$node" ] || kill "$node"; rm -rf "$tmp"' EXIT
export HOLDFAST_ENDPOINTS=127.0.0.1:24420 HOLDFAST_ADMIN_ENDPOINTS=127.0.0.1:24422

echo clients: >"$tmp/access.yaml"
for who in app other; do
  hash=$("$bin" secret 2>&1 >"$tmp/$who" | sed 's/.*secrets: //')
  echo "  $who: {secrets: $hash, acquire: ['*'], query: ['*'], break: ['*'], admin: true}" >>"$tmp/access.yaml"
done

as() {
  who=$1 command=$2
  shift 2
  # shellcheck disable=SC2086 # the command may have two words
  "$bin" $command --secret-file "$tmp/$who" "$@"
}

# token WHO KEY FLAG... acquires a key and prints its token.
token() {
  who=$1
  shift
  as "$who" acquire "$@" -o json | grep '"token"' | tr -dc 0-9
}

# version2 PREFIX leaves six holders, and a free slot below two taken ones.
version2() {
  first=$(token app "$1/pool" --lease 1h --limit 3)
  as other acquire "$1/pool" --lease 1h --limit 4 --value db-1:5432
  as app acquire "$1/pool" --lease 1h --limit 3 --value db-2:5432
  as app release "$1/pool" "$first"
  as app acquire "$1/read" --lease 1h --shared
  as other acquire "$1/read" --lease 1h --shared
  as app keep "$1/long" "$(token app "$1/long" --lease 1h)" --lease 2h
  as app release "$1/nightly" "$(token app "$1/nightly" --lease 15s)" --after 3h
  broken=$(token app "$1/broken" --lease 15s)
  as app release "$1/broken" "$broken" --after 3h
  now=$("$bin" break --help | sed -n 's/^ *\(--now\)$/\1/p') # up to 0.17, every break was immediate by default
  as app break "$1/broken" --token "$broken" ${now:+"$now"}
}

# restored leaves two readers that a restore has given new tokens.
restored() {
  first=$(token app log/restored --lease 1h --shared)
  second=$(token other log/restored --lease 1h --shared --value v)
  as app "snapshot save" "$tmp/$store.tar"
  as app release log/restored "$first"
  as other release log/restored "$second"
  as app "snapshot restore" "$tmp/$store.tar"
}

start() {
  "$bin" serve --node-id n1 --data-dir n1 --cluster-name test --peers n1=127.0.0.1:24421 \
    --client-addr 127.0.0.1:24420 --peer-addr 127.0.0.1:24421 --admin-addr 127.0.0.1:24422 \
    --log-store "$store" --access-file "$tmp/access.yaml" --log-level error \
    --snapshot-threshold 80 --snapshot-interval 100ms --trailing-logs 64 &
  node=$!
  until as app ping >/dev/null 2>&1; do kill -0 "$node"; sleep 0.1; done
}

stop() {
  kill "$node" && wait "$node"
  node=
}

has_version2() { "$bin" acquire --help | grep -q -e --shared; }
has_once() { "$bin" lock --help | grep -q -e --once; }
has_history() { "$bin" serve --help | grep -q -e --history-bytes; }
has_pause() { "$bin" --help | grep -q '^ *pause '; }
has_revoke() { "$bin" setup --help | grep -q -e --revoke; }

for store in wal bolt; do
  mkdir "$tmp/$store" && cd "$tmp/$store"
  start
  as app acquire kept --lease 255s >/dev/null
  gone=$(token app gone --lease 255s)
  if has_version2; then version2 snap >/dev/null; fi
  if has_once; then as app lock snap/job --once 3h -- true; fi
  until ls n1/snapshots/*[0-9]/state.bin >/dev/null 2>&1; do as app lock fill -- true; done
  as app release gone "$gone" >/dev/null
  as other acquire late --lease 255s >/dev/null
  if has_version2; then { version2 log; restored; } >/dev/null; fi
  if has_once; then
    as app lock log/job --once 3h -- true
    echo '["snap/job", "log/job"]' >completed.json
  fi
  as app locks -o json >locks.json
  all=$("$bin" history --help 2>/dev/null | sed -n 's/^ *\(--all\)$/\1/p') # from 0.19 on, some rows are hidden by default
  if has_history; then as app history ${all:+"$all"} -o json >history.json; fi
  as app "snapshot save" backup.tar >/dev/null
  stop
  "$bin" inspect n1 --entries 0 -o json >inspect.json
  "$bin" snapshot inspect backup.tar -o json >backup.json
  tar --owner 0 --group 0 --numeric-owner -czf "$out/$name-$store.tar.gz" -- *
done

if has_pause; then
  mkdir "$tmp/paused" && cd "$tmp/paused"
  store=wal
  start
  kept=$(token app kept --lease 255s)
  as app pause 3h >/dev/null
  stop
  cp -pR n1 log
  start
  until ls n1/snapshots/*[0-9]/state.bin >/dev/null 2>&1; do as app keep kept "$kept" --lease 255s >/dev/null; done
  stop
  mv n1 snapshot
  tar --owner 0 --group 0 --numeric-owner -czf "$out/$name-paused.tar.gz" -- *
fi

if "$bin" setup --help >/dev/null 2>&1; then
  mkdir "$tmp/setup" && cd "$tmp/setup"
  # The certificates last 20 years, so that tests can use them.
  "$bin" setup prod --cluster-name prod --peers n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3 --hosts localhost,127.0.0.1 \
    --clients billing,reports --admins ops --life 175200h >/dev/null
  if has_revoke; then
    cp -pR prod/clients/billing leaked
    printf 'settings:\n  max-lease: 1h\nnode-settings:\n  n2:\n    log-level: debug\n' >>prod/cluster.yaml
    "$bin" setup prod --revoke billing --life 175200h >/dev/null
  fi
  if [ -e prod/cluster.sh ]; then
    mkdir "$tmp/bin"
    printf '#!/bin/sh\ncat >/dev/null\n' >"$tmp/bin/ssh" # so that the push reaches no host
    chmod +x "$tmp/bin/ssh"
    PATH=$tmp/bin:$PATH prod/cluster.sh push billing --host app@web1 </dev/null >/dev/null
  fi
  tar --owner 0 --group 0 --numeric-owner -czf "$out/$name-setup.tar.gz" -- *
fi

for file in $(git -C "$out" ls-tree --full-tree --name-only "$name" docs/fencing/); do
  suffix=fence-${file##*/}
  git -C "$out" show "$name:$file" >"$tmp/$suffix"
  for stored in "$out"/*-"$suffix"; do
    if cmp -s "$tmp/$suffix" "$stored"; then continue 2; fi
  done
  cp "$tmp/$suffix" "$out/$name-$suffix"
done
