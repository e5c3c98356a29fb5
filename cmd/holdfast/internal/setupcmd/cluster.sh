#!/bin/sh
# Written by "holdfast setup", which stops updating this file if you edit it.
# @CHECKSUM@
set -euf

cluster='@CLUSTER@'
# One node per line: its ID, its host, its admin address and its client address.
nodes='@NODES@'
clients='@CLIENTS@'
# The cksum of the cluster.yaml and access.yaml from which this file and the directories were written.
sources='@SOURCES@'

connect_seconds=10 # for ssh to reach a host
warning_seconds=10 # for the operator to press Ctrl-C
forming_seconds=60 # for a node to become ready, if all nodes run
quorum_seconds=10  # the same if only a majority runs, which is enough unless the cluster is new

config=/etc/holdfast/holdfast.yaml
join_only='join-only: "true"'

# Sets $program on a host. sudo's secure_path may lack /usr/local/bin. Any other copy in the user's PATH need not be the
# one that root uses.
# shellcheck disable=SC2016 # the host expands it
locate='program=$(command -v holdfast); case $program in */usr/local/bin/*) ;; *) program=holdfast ;; esac;'

usage() {
	cat <<END
Usage: $0 COMMAND

Manage the hosts of cluster $cluster over ssh.

  push [NAME...]     Install the directories of nodes and clients on their hosts
  start [NODE...]    Push, and then enable and start the service
  restart [NODE...]  Restart one node at a time, and wait until it is ready
  check [NODE...]    Wait until the nodes use their certificates, CA and rules
  refused DIR        Wait until every node refuses the certificate in DIR
  drill [FLAG...]    Run "holdfast drill --production", with any further flags
  recover [FLAG...]  Recover from a lost quorum, or add missing hosts afterward
  on NODE COMMAND    Run a command as root on a node's host, as for --cut-cmd

Without names, a command applies to all. It stops at the first failure, and is
safe to repeat. If ssh fails at a client's host, push first goes on to the other
hosts of clients, and then exits with 255 and names those that it missed.

start runs "holdfast init" for a new cluster. Once push, start or restart has
seen a ready node, the hosts get join-only, and start never does so again. To
form a new cluster on purpose, set join-only to false in cluster.yaml until it
has formed.

Flags of push:
  --host [USER@]HOST  Push one client to this host, and add it to client-hosts
  --user NAME         Give the files to this user; a client keeps its owner later
  --allow-revoked     Install the directories even if that undoes a revocation,
                      or brings a replaced CA back

Flags of recover:
  --lost NODE,...         Nodes whose data is gone for good
  --reverted NODE,...     Nodes whose data must not be used, as after a snapshot
  --backup FILE           Your last backup; refuse if it is newer than the nodes
  --from-backup FILE      Rebuild from this backup, if no node's data is as new
  --empty                 Rebuild without any lock, if there is no backup
  --lost-dir DIR          With --from-backup or --empty, the data-dir of an
                          earlier such rebuild, if its data is gone for good
  --no-grants-until TIME  End the pause then, and not after the longest lease
  --no-pause              Grant at once, even keys that lost grants still hold
  --yes                   Confirm that absent hosts stay off, that backups and
                          automation are suspended, and the plan

Before a recovery, recover without flags says what is lost. After one, it stops,
pushes and starts the nodes that are still missing, and asks no questions.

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

# count WORD...
count() { say $#; }

# quote TEXT prints the text as one word for a shell.
quote() { say "'$(say "$1" | sed "s/'/'\\\\''/g")'"; }

# find_node ID sets $node_host, $node_admin and $node_client.
find_node() {
	while read -r node_id node_host node_admin node_client; do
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

# timeout_option HOST prints ssh's option for a time limit, unless the user's configuration has a limit or a proxy.
# A proxy may ask for a password, and ssh would count that time too.
timeout_option() {
	ssh -G -- "$1" </dev/null 2>/dev/null | grep -Eq '^(connecttimeout [0-9]|proxyjump |proxycommand )' ||
		say "-oConnectTimeout=$connect_seconds"
}

# remote HOST SCRIPT [SSH-OPTION] runs the script in sh, whatever the login shell is. In the script, $sudo gives root's
# rights. It must be one line, because csh accepts no line break between quotes.
remote() {
	# shellcheck disable=SC2016 # the host expands it
	prelude='PATH=$PATH:/usr/local/bin; sudo=sudo; [ "$(id -u)" != 0 ] || sudo=;'
	# shellcheck disable=SC2046,SC2086 # each option is one word or none
	ssh -T $(timeout_option "$1") ${3-} -- "$1" "sh -c $(quote "$prelude $2")"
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
# The result is 255 only if ssh itself has failed.
send() {
	[ -f "$2/holdfast.env" ] || fail 78 "$2 is missing or incomplete: run $setup"
	say "pushing $1 to $3"
	# shellcheck disable=SC2016 # the host expands it
	receive='copy=$(mktemp -d) && trap "rm -rf \"\$copy\"" EXIT && trap "exit 1" HUP INT PIPE TERM &&'
	# shellcheck disable=SC2016
	unpack='mkdir "$copy/files" && tar -xmf - -C "$copy/files" && $sudo "$program" install "$copy/files"'
	# shellcheck disable=SC2016
	reserve_255='|| exit $(($? == 255 ? 1 : $?))'
	tar -chf - -C "$2" . | remote "$3" "$locate $receive $unpack$install_flags $reserve_255"
}

# settings reads a holdfast.yaml, and prints each setting once, without comments, quotes and spaces.
settings() { sed 's/[[:space:]]#.*//' | grep '^["'\''[:alpha:]]' | tr -d "\"' \t\r" | LC_ALL=C sort -u; }

names_join_only() { settings | grep -iq '^join[-_]*only:'; }

# needs_join_only ID succeeds if the cluster has formed, and cluster.yaml leaves the node's join-only to this script.
needs_join_only() { [ -n "$formed" ] && ! names_join_only <"$dir/nodes/$1/holdfast.yaml"; }

# read_installed ID sets $installed to the holdfast.yaml on a node's host, or to nothing if that is another cluster's.
read_installed() {
	find_node "$1"
	installed=$(remote "$node_host" "cat $config 2>/dev/null || \$sudo cat $config" </dev/null) || return
	say "$installed" | settings | grep -Fqx "cluster-name:$cluster" || installed=''
}

# set_join_only ID adds one line on the host. A push would also install changes that the operator has not asked for.
set_join_only() {
	needs_join_only "$1" || return 0
	read_installed "$1" || return
	if [ -z "$installed" ] || say "$installed" | names_join_only; then
		return 0
	fi
	printf '\n%s\n' "$join_only" | remote "$node_host" "\$sudo tee -a $config >/dev/null" || return
	say "$1 has join-only now"
}

# try_join_only NODE... only warns, because these hosts may be down, or their sudo may permit only systemctl.
try_join_only() {
	for protected; do
		set_join_only "$protected" || warn "warning: cannot set join-only on $protected; once its host is up, run: $0 push $protected"
	done
}

# is_recorded succeeds if the file formed names this cluster, or names none.
is_recorded() {
	[ -e "$dir/formed" ] || return 1
	recorded=$(sed -n 's/.*cluster: //p' "$dir/formed" | tr -d '\r')
	[ -z "$recorded" ] || contains "$cluster" "$recorded"
}

# record_formation READY-NODE... notes that the cluster has formed, unless these hosts run another cluster.
record_formation() {
	for witness; do
		[ -z "$formed" ] || return 0
		read_installed "$witness" || continue
		[ -n "$installed" ] || continue

		formed=yes
		say "cluster $cluster has formed"
		printf '%s\ncluster: %s\n' 'cluster.sh runs no init for this cluster, and gives its nodes join-only:' "$cluster" \
			>>"$dir/formed" || warn "warning: cannot record that in $dir/formed"
		# shellcheck disable=SC2086 # a list of words
		try_join_only $node_ids
	done
}

# becomes_ready ID SECONDS
becomes_ready() {
	find_node "$1"
	try='holdfast healthcheck --ready >/dev/null 2>&1'
	remote "$node_host" "i=0; until $try; do [ \$((i += 1)) -le $2 ] || exit 1; sleep 1; done" </dev/null
}

push_node() {
	find_node "$1"
	send "$1" "$dir/nodes/$1" "$node_host" || step_failed $? "push $1 to $node_host"
	if [ -n "$formed" ]; then
		set_join_only "$1" || step_failed $? "set join-only on $1"
	elif becomes_ready "$1" 0; then
		record_formation "$1"
	fi
}

# push_client CLIENT adds a host that ssh cannot reach to $missed and goes on, because the other hosts need their files
# before the nodes revoke the old ones. Any other failure may mean an outdated directory, which must not spread.
push_client() {
	for host in $(hosts_of "$1"); do
		code=0
		send "$1" "$dir/clients/$1" "$host" || code=$?
		case $code in
		0) ;;
		255) missed="${missed:+$missed, }$1 on $host" ;;
		*) step_failed "$code" "push $1 to $host" ;;
		esac
	done
}

# fail_if_missed [REMARK] ends a push that has missed a client's host.
fail_if_missed() {
	[ -n "$missed" ] || return 0
	fail 255 "push missed $missed${1-}: ssh failed; check that each host is up, and repeat this push"
}

# push_to_host CLIENT HOST lists the host only once it has the files, so that a mistyped one is not kept.
push_to_host() {
	send "$1" "$dir/clients/$1" "$2" || step_failed $? "push $1 to $2"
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

# push_named stops before a node once it has missed a client's host, whose jobs the node's new files may shut out.
push_named() {
	for name; do
		if contains "$name" "$clients" && [ -z "$(hosts_of "$name")" ]; then
			fail 64 "$dir/client-hosts lists no host for $name: add --host HOST"
		fi
	done
	for name; do
		if contains "$name" "$clients"; then
			push_client "$name"
		else
			fail_if_missed ", and stopped before $name"
			push_node "$name"
		fi
	done
}

push() {
	trap 'exit 130' INT # ssh answers Ctrl-C with 255, and bash would then go on to the next host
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
	else
		push_named "$@"
	fi
	fail_if_missed
}

start_node() {
	push_node "$1"
	find_node "$1"
	# shellcheck disable=SC2016 # the host expands it
	remote "$node_host" '$sudo systemctl enable --now holdfast' </dev/null || step_failed $? "start $1"
	say "$1 is running"
}

# any_host_has_join_only skips a host that it cannot read. If that host has the setting, its node blocks an init by itself.
any_host_has_join_only() {
	for asked in $node_ids; do
		read_installed "$asked" 2>/dev/null || continue
		if say "$installed" | settings | grep -Eiq '^join[-_]*only:(t|1|y|on)'; then return 0; fi
	done
	return 1
}

# init_cluster ID SECONDS runs on the node's host, with the node's certificate.
init_cluster() {
	find_node "$1"
	# shellcheck disable=SC2016 # the host expands it
	load='$sudo sh -c ". /etc/holdfast/holdfast.env && exec \"\$@\"" sh "$program"'
	remote "$node_host" "$locate $load init --timeout $2s" </dev/null
}

# await_formation ID follows the start of a node. It does not fail, because the other nodes may be started later.
await_formation() {
	probe_nodes 2>/dev/null
	# shellcheck disable=SC2086 # a list of words
	record_formation $ready
	[ -z "$formed" ] || return 0

	# shellcheck disable=SC2086 # lists of words
	total=$(count $node_ids) up=$(count $running)
	if [ "$up" -gt $((total / 2)) ]; then
		seconds=$quorum_seconds
		[ "$up" != "$total" ] || seconds=$forming_seconds
		say "waiting up to $seconds seconds for $1 to become ready"
		if ! any_host_has_join_only; then
			init_cluster "$1" "$seconds" || [ $? != 69 ] || seconds=0 # 69 means that init has used up the time
		fi
		if becomes_ready "$1" "$seconds"; then record_formation "$1"; fi
	fi

	[ -z "$formed" ] || return 0
	if [ "$up" = "$total" ]; then
		warn "warning: no node is ready, so none has got join-only; see \"holdfast status\", and then repeat the command"
	else
		say "no node is ready yet: $up of $total are running"
	fi
}

start() {
	for id; do
		start_node "$id"
	done
	[ -n "$formed" ] || await_formation "$id"
}

restart_service() {
	find_node "$1"
	# shellcheck disable=SC2016 # the host expands it
	remote "$node_host" '$sudo systemctl restart holdfast' </dev/null || step_failed $? "restart $1"
}

# await_ready ID waits long enough for a node that has a --ready-delay, and prints meanwhile what it waits for.
await_ready() {
	find_node "$1"
	# shellcheck disable=SC2016 # the host expands it
	try='why=$(holdfast healthcheck --ready 2>&1) && exit; [ $((attempt % 30)) -ne 10 ] || printf "%s\n" "$why"'
	await="for attempt in \$(seq 300); do $try; sleep 1; done"
	remote "$node_host" "$await; holdfast healthcheck --ready" </dev/null || step_failed $? "restart $1"
	say "$1 is ready"
	record_formation "$1"
}

# probe_nodes NODE... lists the cluster's nodes that are $ready, $running or $stopped. Only systemd's exit code 3
# proves the last: a node may vote although its health check fails. ssh need not reach the nodes that are not named.
probe_nodes() {
	ready='' running='' stopped=''
	# shellcheck disable=SC2016 # the host expands it
	probe='holdfast healthcheck --ready >/dev/null 2>&1 && exit; $sudo systemctl is-active --quiet holdfast && exit 1'
	for probed in $node_ids; do
		find_node "$probed"
		code=0
		remote "$node_host" "$probe" </dev/null || code=$?
		case $code in
		0) ready="$ready $probed" running="$running $probed" ;;
		1) running="$running $probed" ;;
		3) stopped="$stopped $probed" ;;
		255) if contains "$probed" "$*"; then step_failed "$code" "restart $probed"; fi ;;
		esac
	done
}

# warn_of_outage ID leaves time for Ctrl-C if too few other nodes are $ready for a quorum. It does not refuse, because
# a recovery restarts such a node on purpose.
warn_of_outage() {
	total=1 remaining=0 absent=''
	for other in $node_ids; do
		[ "$other" != "$1" ] || continue
		total=$((total + 1))
		if contains "$other" "$ready"; then remaining=$((remaining + 1)); else absent="$absent $other"; fi
	done
	[ "$remaining" -le $((total / 2)) ] || return 0
	[ -n "$absent" ] || return 0 # a cluster of one or two has no better moment

	if [ -n "$ready" ]; then
		warn "warning: restarting $1 takes the quorum away, so jobs may be stopped (not ready or not reached:$absent)"
	else
		warn "warning: no node is ready, and $1 needs a quorum to become ready after its restart"
	fi
	if [ -n "$stopped" ]; then
		warn "unless you are following a recovery procedure, first run: $0 start$stopped"
	fi
	warn "continuing in $warning_seconds seconds; press Ctrl-C to leave $1 running"
	sleep "$warning_seconds"
}

# restart NODE... begins with the stopped nodes, and starts them all before it waits, because they may need each other
# for a quorum. Next come those that are not ready: to stop a working node before them could cost the quorum.
restart() {
	probe_nodes "$@"
	started=''
	for id; do
		contains "$id" "$stopped" || continue
		say "starting $id, which is not running"
		restart_service "$id"
		started="$started $id"
	done
	for id in $started; do
		await_ready "$id"
	done
	[ -z "$started" ] || probe_nodes "$@"

	first='' last=''
	for id; do
		if contains "$id" "$started"; then continue; fi
		if contains "$id" "$ready"; then last="$last $id"; else first="$first $id"; fi
	done
	previous=''
	for id in $first $last; do
		# A restart can take minutes, in which other nodes may have failed or become ready.
		[ -z "$previous" ] || probe_nodes "$@"
		warn_of_outage "$id"
		say "restarting $id"
		restart_service "$id"
		await_ready "$id"
		previous=$id
	done
	try_join_only "$@" # last, because jobs may be waiting for a restart
}

need_holdfast() {
	command -v holdfast >/dev/null || fail 69 "holdfast is not in PATH on this machine: install it"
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

check_credentials() {
	need_holdfast
	retry status "$1" "$dir/nodes/$1" --expect-access "$dir/access.yaml" ||
		fail $? "check $1: it is down, has no leader or lacks its current files; see above, and push or start it"
}

# issue_trial ID DIRECTORY writes a short-lived certificate of the current CA with a node's identity.
issue_trial() {
	certs=$(CDPATH='' cd -- "$dir/certs" && pwd) &&
		mkdir "$2/certs" &&
		ln -s "$certs/ca.pem" "$certs/ca-key.pem" "$2/certs" &&
		holdfast certs "$2/certs" --clients "$1" --life 1h >/dev/null &&
		mv "$2/certs/$1.pem" "$2/cert.pem" &&
		mv "$2/certs/$1-key.pem" "$2/key.pem"
}

# check_new_ca ID shows that the running node accepts certificates of a new CA, before any client depends on that.
# It runs in a subshell, whose end deletes the key.
check_new_ca() (
	trial=$(mktemp -d)
	trap 'rm -rf "$trial"' EXIT
	trap 'exit 1' HUP INT PIPE TERM
	if issue_trial "$1" "$trial"; then
		retry status "$1" "$trial" ||
			fail $? "check $1: it does not accept the current CA; run \"$0 push\" before you reissue any certificate"
		say "$1 trusts the current CA"
	else
		warn "warning: cannot check that $1 trusts the current CA, because that needs $dir/certs/ca-key.pem"
	fi
)

# compare_settings ID only warns, because a host's file may have edits, and "check" must also work without ssh.
compare_settings() {
	find_node "$1"
	if ! installed=$(remote "$node_host" "cat $config" -oBatchMode=yes </dev/null); then
		warn "warning: cannot read the settings of $1 over ssh, so they were not compared"
		return
	fi
	wanted=$(cat "$dir/nodes/$1/holdfast.yaml")
	# A host that has join-only has seen the cluster formed, even if this copy of the directory has not.
	if needs_join_only "$1" || { say "$installed" | names_join_only && ! say "$wanted" | names_join_only; }; then
		wanted=$(say "$wanted" && say "$join_only")
	fi
	both=$(say "$installed" | settings && say "$wanted" | settings)
	differing=$(say "$both" | LC_ALL=C sort | uniq -u | awk -F: '!seen[$1]++ { printf " %s", $1 }')
	[ -n "$differing" ] || return 0
	warn "warning: settings of $1 were not pushed, or were edited on its host:$differing; push and restart to apply new ones"
}

check_node() {
	check_credentials "$1"
	say "$1 uses its current certificate and rules"
	# Without an old CA, the current one has issued the certificate that the node has just accepted.
	[ ! -e "$dir/certs/old-ca.pem" ] || check_new_ca "$1"
	compare_settings "$1"
}

check() {
	for id; do
		check_node "$id"
	done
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
		check_credentials "$id"
		retry refuses "$id" "$1" ||
			fail 1 "cannot confirm that $id refuses $1/cert.pem; if it answers above, revoke that certificate or its CA, and push"
		say "$id refuses the certificate in $1"
	done
}

# on NODE WORD... never prompts, because a drill cannot wait for a password while a node is down.
on() {
	find_node "$1"
	shift
	words=''
	for word; do
		words="$words $(quote "$word")"
	done
	remote "$node_host" "\$sudo$words" -oBatchMode=yes
}

# version_field reads the JSON of "holdfast version" or "holdfast status".
version_field() { sed -n 's/^ *"version": "\([^"]*\)".*/\1/p'; }

# check_restart ID refuses a node that would stay down, and sets $risky if that is unknown or its version would change.
check_restart() {
	find_node "$1"
	# shellcheck disable=SC2016 # the host expands it
	check='"$program" version -o json && $sudo "$program" serve --config /etc/holdfast/holdfast.yaml --check-config'
	code=0
	output=$(remote "$node_host" "$locate $check" -oBatchMode=yes </dev/null) || code=$?
	case $code in
	0) ;;
	1 | 127) # sudo may permit only systemctl, or the program may be outside this user's PATH
		warn "warning: cannot check that $1 could start again"
		risky=yes
		;;
	*) fail 69 "no node was touched: $1 could not start again; fix the cause above on $node_host" ;;
	esac

	installed=$(say "$output" | version_field)
	running=$(status "$1" "$dir/nodes/$1" -o json 2>/dev/null | version_field)
	if [ -z "$running" ] || [ -z "$installed" ]; then
		warn "warning: cannot check that a restart keeps the version of $1; see $0 check"
	elif [ "$running" != "$installed" ]; then
		warn "warning: $1 runs $running, and the drill would restart it with $installed, which is installed on $node_host"
		risky=yes
	fi
}

# drill FLAG... uses the first node's certificate, because the cluster need not have a client that may do everything.
drill() {
	need_holdfast
	targets='' admins='' risky=''
	for id in $node_ids; do
		on "$id" systemctl is-active --quiet holdfast </dev/null ||
			fail 69 "no node was touched: the drill needs $id running, and ssh and sudo without a prompt on $node_host"
		check_restart "$id"
		targets="$targets,$id=$node_client"
		admins="$admins,$node_admin"
	done
	if [ -n "$risky" ]; then
		warn "continuing in $warning_seconds seconds; press Ctrl-C to leave the nodes as they are"
		sleep "$warning_seconds"
	fi

	credentials=$dir/nodes/${node_ids%% *}
	systemctl="sh $(quote "$self") on {node} systemctl"
	unset HOLDFAST_SECRET_FILE
	exec holdfast drill --production --rounds 1 \
		--cluster-name "$cluster" --nodes "${targets#,}" --admin-endpoints "${admins#,}" \
		--tls-ca "$credentials/ca.pem" --tls-cert "$credentials/cert.pem" --tls-key "$credentials/key.pem" \
		--stop-cmd "$systemctl kill -s {signal} holdfast" --start-cmd "$systemctl start holdfast" "$@"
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
names='' new_host='' owner='' install_flags='' formed='' missed=''
if is_recorded; then formed=yes; fi

for word; do
	[ "$1" != on ] || break # the flags belong to the host's command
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
	# shellcheck disable=SC2086 # a list of words
	"$action" ${names:-$node_ids}
	;;
refused | drill)
	check_sources
	"$action" "$@"
	;;
recover)
	# No check_sources: the command edits cluster.yaml, so it begins with "holdfast setup" in case it was interrupted.
	need_holdfast
	exec holdfast recover-hosts --dir "$dir" "$@"
	;;
on)
	# No check_sources: a drill must be able to start a node again, even if someone edits cluster.yaml meanwhile.
	[ $# -ge 2 ] || fail 64 "on needs a node and a command, as in: $0 on ${node_ids%% *} systemctl status holdfast"
	add_name "$1" "$node_ids"
	on "$@"
	;;
*) fail 64 "unknown command \"$action\": use push, start, restart, check, refused, drill, recover or on; see $0 --help" ;;
esac
