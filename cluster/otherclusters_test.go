package cluster

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// A recovered node serves as soon as it has applied its cluster ID, but its handshake has the ID only once that is saved.
func TestSurvivorIsSeenBeforeItHasSavedItsID(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		c.leader()
		for _, tn := range c.nodes {
			tn.kill()
		}
		first, second := c.nodes[0], c.nodes[1]
		for _, tn := range []*testNode{first, second} {
			old := tn.cfg.DataDir
			tn.cfg.DataDir += ".new"
			if _, err := Recover(old, tn.cfg.DataDir, ""); err != nil {
				t.Fatal(err)
			}
		}

		save := make(chan struct{})
		defer close(save)
		first.opt.hook = func(op storage.Op, _ uint64, _ bool) error {
			if op == "write "+storage.IdentityFile {
				<-save
			}
			return nil
		}
		first.start()
		eventually(t, "the first survivor to serve", first.n.Leading)
		second.start()
		time.Sleep(5 * time.Second)
		if role := second.n.Status().Role; role != RoleSuperseded {
			t.Errorf("the second survivor is %s", role)
		}
	})
}
