#!/bin/sh
# Written by "holdfast setup", which stops updating this file if you edit it.
# @CHECKSUM@
set -euf

cluster='@CLUSTER@'
# One node per line: its ID, its host and its admin address.
nodes='@NODES@'
clients='@CLIENTS@'
# The cksum of the cluster.yaml and access.yaml from which this file and the directories were written.
sources='@SOURCES@'

usage() {
	cat <<END
Usage: $0 COMMAND

Manage the hosts of cluster $cluster over ssh.

  push [NAME...]     Install the directories of nodes and clients on their hosts
  start [NODE...]    Push, and then enable and start the service
  restart [NODE...]  Restart one node at a time, and wait until it is ready
  check [NODE...]    Wait until the nodes use their current certificates and rules
  refused DIR        Wait until every node refuses the certificate in DIR

Without names, a command applies to all. It stops at the first failure, and is
safe to repeat.

Flags of push:
  --host [USER@]HOST  Push one client to this host, and add it to client-hosts
  --user NAME         Give the files to this user; a client keeps its owner later
  --allow-revoked     Install the directories even if that undoes a revocation

The file client-hosts beside this script has lines of the form "CLIENT HOST".
Log in as root, or as a user whose sudo needs no password. To reach a host with
another user, port or address, add a "Host" section for it to ~/.ssh/config.

Nodes:
$(printf '%s\n' "$nodes" | awk 'NF { print "  " $1 " on " $2 }')
END
}

say() { printf '%s\n' "$*"; }
warn() { say "${0##*/}: $*" >&2; }

# fail CODE MESSAGE
fail() {
	warn "$2"
	exit "$1"
}

# contains WORD LIST
contains() {
	for item in $2; do
		[ "$item" != "$1" ] || return 0
	done
	return 1
}

# quote TEXT prints the text as one word for a shell.
quote() { say "'$(say "$1" | sed "s/'/'\\\\''/g")'"; }

# find_node ID sets $node_host and $node_admin.
find_node() {
	while read -r node_id node_host node_admin; do
		[ "$node_id" != "$1" ] || break
	done <<END
$nodes
END
}

# client_hosts prints the lines of client-hosts without comments, carriage returns and byte-order marks.
client_hosts() {
	[ -e "$dir/client-hosts" ] || return 0
	LC_ALL=C tr '\r' '\n' <"$dir/client-hosts" |
		LC_ALL=C awk '{ sub(/^\357\273\277/, ""); sub(/#.*/, "") } NF { $1 = $1; print }'
}

# hosts_of CLIENT
hosts_of() { client_hosts | awk -v name="$1" '$1 "" == name { print $2 }'; }

# remote HOST SCRIPT runs the script in sh, whatever the login shell is. In the script, $sudo gives root's rights.
# It must be one line, because csh accepts no line break between quotes.
remote() {
	# shellcheck disable=SC2016 # the host expands it
	ssh -T -- "$1" "sh -c $(quote 'sudo=sudo; [ "$(id -u)" != 0 ] || sudo=; '"$2")"
}

# step_failed CODE STEP
step_failed() {
	if [ "$1" = 255 ]; then
		fail "$1" "$2: ssh failed; check that the host is up, and set its user or port in ~/.ssh/config"
	fi
	fail "$1" "$2: failed, so no later step was run; fix the cause above, and repeat the command"
}

# retry COMMAND... allows a node time to reload its files. It prints only the output of the last failure.
retry() {
	attempts=30
	while :; do
		code=0
		output=$("$@" 2>&1) || code=$?
		[ "$code" != 0 ] || return 0
		attempts=$((attempts - 1))
		[ "$attempts" != 0 ] || break
		sleep 1
	done
	say "$output" >&2
	return "$code"
}

# send NAME DIRECTORY HOST installs a directory on a host. The copy there has a private key, so it is always deleted.
send() {
	[ -f "$2/holdfast.env" ] || fail 78 "$2 is missing or incomplete: run $setup"
	say "pushing $1 to $3"
	# shellcheck disable=SC2016 # the host expands it
	receive='copy=$(mktemp -d) && trap "rm -rf \"\$copy\"" EXIT && trap "exit 1" HUP INT PIPE TERM &&'
	# shellcheck disable=SC2016
	unpack='mkdir "$copy/files" && tar -xmf - -C "$copy/files" && $sudo holdfast install "$copy/files"'
	tar -chf - -C "$2" . | remote "$3" "$receive $unpack$install_flags" || step_failed $? "push $1 to $3"
}

push_node() {
	find_node "$1"
	send "$1" "$dir/nodes/$1" "$node_host"
}

push_client() {
	for host in $(hosts_of "$1"); do
		send "$1" "$dir/clients/$1" "$host"
	done
}

# push_to_host CLIENT HOST lists the host only once it has the files, so that a mistyped one is not kept.
push_to_host() {
	send "$1" "$dir/clients/$1" "$2"
	if contains "$2" "$(hosts_of "$1")"; then
		return
	fi
	if [ -s "$dir/client-hosts" ] && [ -n "$(tail -c 1 "$dir/client-hosts")" ]; then
		echo >>"$dir/client-hosts" # an editor has left the last line open
	fi
	say "$1 $2" >>"$dir/client-hosts"
	say "added \"$1 $2\" to $dir/client-hosts, so later pushes include it"
}

# check_client_hosts refuses the line of a removed client, whose host would get the key of the next client of that name.
check_client_hosts() {
	[ -e "$dir/client-hosts" ] || return 0
	# shellcheck disable=SC2094 # both only read it
	LC_ALL=C tr -d '\000' <"$dir/client-hosts" | cmp -s - "$dir/client-hosts" || # UTF-16 has zero bytes
		fail 78 "cannot read $dir/client-hosts: it must be readable, and saved as UTF-8"
	while read -r name host rest; do
		[ -n "$name" ] || continue
		contains "$name" "$clients" ||
			fail 78 "$dir/client-hosts lists $name, which is not a client: correct the name, or delete a removed client's line"
		if [ -z "$host" ] || [ -n "$rest" ]; then
			fail 78 "$dir/client-hosts: write one line \"$name HOST\" for each host of $name"
		fi
	done <<END
$(client_hosts)
END
}

# push_all begins with the nodes, because they refuse an outdated directory before any client gets its files.
push_all() {
	for name in $node_ids; do
		push_node "$name"
	done
	unlisted=
	for name in $clients; do
		[ -n "$(hosts_of "$name")" ] || unlisted="$unlisted $name"
		push_client "$name"
	done
	[ -z "$unlisted" ] || warn "not pushed, because $dir/client-hosts lists no host for them:$unlisted"
}

push() {
	check_client_hosts
	if [ -n "$new_host" ]; then
		if [ $# != 1 ] || ! contains "$1" "$clients"; then
			fail 64 "--host needs the name of one client; a node's host comes from cluster.yaml and ~/.ssh/config"
		fi
		push_to_host "$1" "$new_host"
		return
	fi
	if [ $# = 0 ]; then
		[ -z "$owner" ] || fail 64 "--user needs the names of the nodes or clients to push"
		push_all
		return
	fi
	for name; do
		if contains "$name" "$clients" && [ -z "$(hosts_of "$name")" ]; then
			fail 64 "$dir/client-hosts lists no host for $name: add --host HOST"
		fi
	done
	for name; do
		if contains "$name" "$clients"; then push_client "$name"; else push_node "$name"; fi
	done
}

start_node() {
	push_node "$1"
	# shellcheck disable=SC2016 # the host expands it
	remote "$node_host" '$sudo systemctl enable --now holdfast' </dev/null || step_failed $? "start $1"
	say "$1 is running"
}

# restart_node ID waits long enough for a node that has a --ready-delay, and prints meanwhile what it waits for.
restart_node() {
	find_node "$1"
	say "restarting $1"
	# shellcheck disable=SC2016 # the host expands it
	try='why=$(holdfast healthcheck --ready 2>&1) && exit; [ $((attempt % 30)) -ne 10 ] || printf "%s\n" "$why"'
	await="for attempt in \$(seq 300); do $try; sleep 1; done"
	remote "$node_host" "\$sudo systemctl restart holdfast || exit; $await; holdfast healthcheck --ready" \
		</dev/null || step_failed $? "restart $1"
	say "$1 is ready"
}

# restart NODE... begins with the nodes that are not ready, such as one whose last restart has failed. To stop another
# node while that one is down could cost the quorum.
restart() {
	ready='' unready=''
	for id; do
		find_node "$id"
		code=0
		remote "$node_host" 'holdfast healthcheck --ready >/dev/null 2>&1' </dev/null || code=$?
		case $code in
		0) ready="$ready $id" ;;
		255) step_failed "$code" "restart $id" ;;
		*) unready="$unready $id" ;;
		esac
	done
	for id in $unready $ready; do
		restart_node "$id"
	done
}

# status NODE DIRECTORY [FLAG...] asks one node with the certificate in a directory. It trusts only the node's current
# certificate, and takes no credentials or expectations from the environment, which may be that of another cluster.
status() {
	node=$1 credentials=$2
	shift 2
	find_node "$node"
	unset HOLDFAST_SECRET_FILE HOLDFAST_EXPECT_VOTERS HOLDFAST_EXPECT_ACCESS
	holdfast status --cluster-name "$cluster" --admin-endpoints "$node_admin" \
		--tls-ca "$dir/nodes/$node/cert.pem" --tls-cert "$credentials/cert.pem" --tls-key "$credentials/key.pem" "$@"
}

check_node() {
	command -v holdfast >/dev/null || fail 69 "holdfast is not in PATH on this machine: install it"
	retry status "$1" "$dir/nodes/$1" --expect-access "$dir/access.yaml" ||
		fail $? "check $1: it is down, has no leader or lacks its current files; see above, and push or start it"
	say "$1 uses its current certificate and rules"
}

# refuses NODE DIRECTORY
refuses() {
	status "$1" "$2" && return 1
	[ $? = 77 ]
}

refused() {
	[ $# = 1 ] || fail 64 "refused needs one directory, such as a copy of a client's from before the change"
	if [ ! -r "$1/cert.pem" ] || [ ! -r "$1/key.pem" ]; then
		fail 64 "cannot read cert.pem and key.pem in $1: give a copy of a client's directory"
	fi
	for id in $node_ids; do
		# A node with another certificate of its own would also cause exit code 77, so rule that out first.
		check_node "$id" >/dev/null
		retry refuses "$id" "$1" ||
			fail 1 "cannot confirm that $id refuses $1/cert.pem; if it answers above, revoke that certificate or its CA, and push"
		say "$id refuses the certificate in $1"
	done
}

# add_name WORD KNOWN appends a word of the command line to $names, so that all are checked before any host changes.
add_name() {
	case $1 in -*) fail 64 "$action has no flag $1; see $0 --help" ;; esac
	contains "$1" "$2" || fail 64 "unknown name \"$1\": $action takes any of ${2% }"
	names="$names $1"
}

parse_push() {
	while [ $# != 0 ]; do
		case $1 in
		--allow-revoked) install_flags="$install_flags $1" ;;
		--host=* | --user=*)
			word=$1
			shift
			set -- "${word%%=*}" "${word#*=}" "$@"
			continue
			;;
		--host)
			[ -z "$new_host" ] || fail 64 "--host takes one host: repeat the command for each"
			case ${2-} in '' | -* | *[[:space:]#]*) fail 64 "--host needs a host, as in --host 10.0.0.9" ;; esac
			new_host=$2
			shift
			;;
		--user)
			case ${2-} in '' | -*) fail 64 "--user needs a name, as in --user app" ;; esac
			owner=$2
			install_flags="$install_flags --user $(quote "$owner")"
			shift
			;;
		*) add_name "$1" "$node_ids$clients" ;;
		esac
		shift
	done
}

# check_sources refuses to send outdated files, or to send them to a host that is no longer the node's.
check_sources() {
	if [ ! -f "$dir/cluster.yaml" ] || [ ! -f "$dir/access.yaml" ]; then
		fail 78 "$dir lacks cluster.yaml or access.yaml: keep this script in the directory of \"holdfast setup\""
	fi
	current=$(cat "$dir/cluster.yaml" "$dir/access.yaml" | cksum | awk '{ print $1, $2 }')
	[ "$current" = "$sources" ] ||
		fail 78 "cluster.yaml or access.yaml has changed since this script was written: run $setup, and follow its warnings"
}

self=$0
[ ! -L "$self" ] || self=$(readlink -f -- "$self")
dir=$(dirname -- "$self")
setup="\"holdfast setup $dir\""
node_ids=$(say "$nodes" | awk 'NF { printf "%s ", $1 }')
names='' new_host='' owner='' install_flags=''

for word; do
	case $word in -h | --help) set -- help ;; esac
done
if [ $# = 0 ]; then
	usage >&2
	exit 64
fi
action=$1
shift
case $action in
help) usage ;;
push)
	check_sources
	parse_push "$@"
	# shellcheck disable=SC2086 # a list of words
	push $names
	;;
start | restart | check)
	check_sources
	for word; do
		add_name "$word" "$node_ids"
	done
	if [ "$action" = restart ]; then
		# shellcheck disable=SC2086 # a list of words
		restart ${names:-$node_ids}
	else
		for id in ${names:-$node_ids}; do
			"${action}_node" "$id"
		done
	fi
	;;
refused)
	check_sources
	refused "$@"
	;;
*) fail 64 "unknown command \"$action\": use push, start, restart, check or refused; see $0 --help" ;;
esac
