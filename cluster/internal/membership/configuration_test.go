package membership

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// A node that lost its disk can rejoin a cluster that already has the maximum number of members.
func TestSuccessorFitsIntoAFullCluster(t *testing.T) {
	t.Parallel()
	var conf raft.Configuration
	for i := range MaxMembers {
		name := serverid.Name{Node: fmt.Sprint("n", i), Incarnation: 1}
		conf.Servers = append(conf.Servers, raft.Server{ID: name.ID(), Address: name.At("127.0.0.1:1")})
	}
	if countOtherMembers(conf, "n3") != MaxMembers-1 || countOtherMembers(conf, "new") != MaxMembers {
		t.Errorf("%d and %d", countOtherMembers(conf, "n3"), countOtherMembers(conf, "new"))
	}
}
