package operatorcmd

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func plainAdminPort(cfg *node.Config) {
	cfg.Admin.TLS = nil
	cfg.Admin.Insecure = false
}

// commandRunner returns a function that runs a command without credentials on a host, and checks its exit code and output.
func commandRunner(t *testing.T, c *virtual.Cluster) func(host, endpoints, line string, code int, want string) {
	return func(host, endpoints, line string, code int, want string) {
		t.Helper()
		var out bytes.Buffer
		env := cli.New([]string{"HOLDFAST_ADMIN_ENDPOINTS=" + endpoints}, nil, &out, &out)
		env.DialAdmin = c.Net.Host(host).Dial
		got := cli.Execute(t.Context(), env, cli.Assemble(env, new(cobra.Command), Commands(env)...), strings.Fields(line)).Code
		if got != code || !strings.Contains(out.String(), want) {
			t.Errorf("%s on %s with %s: exit code %d, want %d and %q:\n%s", line, host, endpoints, got, code, want, &out)
		}
	}
}

// The nodes have mutual TLS for clients and peers, and plain admin ports that other machines can reach.
func TestCommandsOnANodeReachALeaderThatRefusesStrangers(t *testing.T) {
	t.Parallel()
	const key, value = "planted/key", "planted-value"
	virtual.Run(t, virtual.Config{TLS: true, Tune: plainAdminPort}, func(t *testing.T, c *virtual.Cluster) {
		leader := c.WaitReady()
		follower, other := c.Others(leader)[0], c.Others(leader)[1]
		all := strings.Join([]string{leader.Admin, other.Admin, follower.Admin}, ",")
		run := commandRunner(t, c)

		holder := c.Client()
		for _, endpoints := range []string{follower.Admin, all} {
			lock, err := holder.Acquire(t.Context(), key, client.WithLease(time.Minute), client.WithValue(value))
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)

			web := &http.Client{Transport: &http.Transport{DialContext: c.Net.Host(virtual.ClientHost).Dial, DisableKeepAlives: true}}
			for _, path := range []string{"/metrics", "/readyz?verbose", "/v1/status", "/v1/members", "/v1/quorum", "/v1/settings"} {
				code, body, err := virtual.ReadResponse(web.Get("http://" + leader.Admin + path))
				if err != nil || code != http.StatusOK || strings.Contains(body, "planted") || strings.Contains(body, fmt.Sprint(lock.Token())) {
					t.Errorf("%s: %d, %v: %s", path, code, err, body)
				}
			}

			fromLeader := fmt.Sprintf(`"node": %q`, leader.ID)
			for _, step := range []struct{ line, want string }{
				{"locks -o json", fromLeader},
				{"top", "reported by " + leader.ID},
				{"clients", "tester"},
				{"history -o json", fromLeader},
				{"history -o json --node " + other.ID, fmt.Sprintf(`"node": %q`, other.ID)},
				{"snapshot save -", key},
				{"break --now --yes " + key, "broke lock"},
			} {
				run(virtual.ClientHost, endpoints, step.line, exit.Refused, "is not open to other machines")
				run(follower.Host, endpoints, step.line, 0, step.want)
			}
		}
		run(virtual.ClientHost, all, "status", 0, "leader")
		run(virtual.ClientHost, all, "member list", 0, "leader")

		// Without a leader, the command still lists its own node's table. It saves that table only if no other node is ahead.
		c.Net.Partition([]string{follower.Host}, []string{leader.Host, other.Host})
		if _, err := holder.Acquire(t.Context(), "later"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		run(follower.Host, all, "snapshot save - --timeout 0s", 0, "may be stale")
		admin := &adminclient.Client{Endpoints: strings.Split(all, ","), Dial: c.Net.Host(virtual.ClientHost).Dial}
		_, _, err := admin.FetchBackup(t.Context(), func(s adminclient.NodeStatus) (backup.Manifest, error) {
			if s.Node != follower.ID {
				return backup.Manifest{}, adminclient.ErrForbidden
			}
			return backup.Manifest{}, nil
		})
		if !errors.Is(err, adminclient.ErrForbidden) {
			t.Errorf("a refusal by the newer nodes yields the stale backup: %v", err)
		}
		run(follower.Host, all, "locks -o json --timeout 0s", 0, `"stale": true`)
	})
}

// The cluster is healthy, so no command on the removed node's machine may blame it.
func TestCommandsOnARemovedNodePointToAMember(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Config{TLS: true, Tune: plainAdminPort}, func(t *testing.T, c *virtual.Cluster) {
		leader := c.WaitReady()
		follower, removed := c.Others(leader)[0], c.Others(leader)[1]
		all := strings.Join([]string{leader.Admin, removed.Admin, follower.Admin}, ",")
		run := commandRunner(t, c)
		run(follower.Host, all, "member remove "+removed.ID, 0, "removed member")

		const remedy = "run the command on a member"
		for _, wipe := range []bool{false, true} {
			removed.Stop()
			if wipe {
				removed.WipeDisk()
			}
			removed.Start()
			time.Sleep(10 * time.Second)

			run(removed.Host, removed.Admin, "member add "+removed.ID, exit.Unavailable, remedy)
			for _, line := range []string{"member add " + removed.ID, "locks", "history --node " + follower.ID} {
				run(removed.Host, all, line, exit.Refused, remedy)
			}
		}
		run(follower.Host, all, "member add "+removed.ID, 0, "added "+removed.ID)

		// A member that knows no leader still says so.
		c.Isolate(follower)
		time.Sleep(10 * time.Second)
		run(follower.Host, follower.Admin, "member add n4", exit.Unavailable, "the cluster has no leader")
	})
}
