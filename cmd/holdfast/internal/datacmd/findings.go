package datacmd

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/datadir"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

// describeData says what a recovery from a directory would yield.
func describeData(r cluster.Recovered) string {
	id := "cluster ID " + r.ClusterID
	if r.ClusterID == "" {
		id = "no cluster ID yet"
	}
	return fmt.Sprintf("%s, last write %s, term %d, log index %d, %s, longest lease %v",
		id, r.LastWrite.UTC().Format(time.RFC3339), r.Term, r.Index, plural.Count(r.Locks, "lock"), r.LongestLease)
}

// printDirectories lists data directories with their contents. Only the operator can know which one is current: a
// newer one may be from a cluster that was started empty by mistake.
func printDirectories(env *cli.Env, dirs []string) {
	for _, dir := range dirs {
		r, err := cluster.PreviewRecovery(dir)
		text := describeData(r)
		if err != nil {
			text = exit.OneLine(err)
		}
		fmt.Fprintf(env.Err, "%s: %s\n", escape.Text(dir), escape.Text(text))
	}
}

// warnIfOutdated reports signs that a data directory lacks locks of any age. It may still be the best copy.
func warnIfOutdated(env *cli.Env, dir string) (isOutdated bool) {
	if _, err := os.Stat(filepath.Join(dir, datadir.Diverged)); err == nil {
		env.Warnf("warning: this node has diverged from its cluster, so its locks and its longest lease " +
			"may be incomplete")
		isOutdated = true
	}
	if _, err := os.Stat(filepath.Join(dir, datadir.Superseded)); err == nil {
		env.Warnf("warning: another cluster has superseded this node's, so this directory lacks the locks " +
			"that were granted there")
		isOutdated = true
	}
	for _, inner := range datadir.Nested(dir) {
		env.Warnf("warning: %s is a data directory too: if clients were last served from it, recover from it instead", escape.Text(inner))
		printDirectories(env, []string{inner})
	}
	return isOutdated
}

// reportMembers prints what answers at the other members' addresses, and warns if the cluster is not lost.
func reportMembers(ctx context.Context, env *cli.Env, dir string) {
	peerTLS, err := localPeerTLS(env)
	var members []cluster.FormerMember
	if err == nil {
		members, err = cluster.AskFormerMembers(ctx, dir, peerTLS)
	}
	if err != nil {
		env.Warnf("warning: cannot ask the other nodes whether they have a leader: %s", escape.Text(exit.OneLine(err)))
		return
	}

	hasLeader := false
	for _, m := range members {
		fmt.Fprintf(env.Err, "%s\n", escape.Text(fmt.Sprintf("%s at %s %s", m.ID, m.Addr, describeMember(m))))
		hasLeader = hasLeader || m.Leader != ""
	}
	if hasLeader {
		env.Warnf("warning: the other nodes have a leader, so the recovered node will serve no clients beside them. " +
			`If "holdfast locks" shows that they have the locks, do not start it, unless this is a rehearsal on a copy. ` +
			`Otherwise stop them first: see "Two clusters" in the manual`)
	}
}

func describeMember(m cluster.FormerMember) string {
	switch {
	case m.Problem != "":
		return "could not be asked: " + m.Problem
	case m.Cluster == "":
		return "is running, and has not joined a cluster"
	case m.Leader == "":
		return "is running in " + m.Cluster + ", without a leader"
	}
	return "is running in " + m.Cluster + ", with the leader " + m.Leader
}

// localPeerTLS returns the peer certificate of this machine's node, or nil if it has none or there is no such node.
func localPeerTLS(env *cli.Env) (*secure.Port, error) {
	if env.LocalNode == nil {
		return nil, nil
	}
	node := env.LocalNode()
	if node == nil || !node.PeerTLS.Given() {
		return nil, nil
	}
	files := &secure.Reloader{Log: slog.New(slog.DiscardHandler)}
	return files.Port("peer", node.PeerTLS, secure.Required, tls.VersionTLS12)
}
