//go:build integration

package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// frequentSamples, in a node's environment, makes it hash its lock table twice a second instead of once a minute.
const frequentSamples = "CLUSTERTEST_SAMPLE_PERIOD=500ms"

func checkNoDifference(t testing.TB, n *Node) {
	t.Helper()
	if strings.Contains(n.Log(), "replicas differ") {
		t.Fatalf("%s has reported that the replicas differ", n.ID)
	}
}

// checkAgreement waits until every node has found by itself that all tables agree, after since. No node may ever have
// reported a difference.
func checkAgreement(t testing.TB, c *Cluster, since time.Time) {
	t.Helper()
	for _, n := range c.Nodes {
		Eventually(t, func() error {
			checkNoDifference(t, n)

			_, metrics, err := n.Get("/metrics")
			if err != nil {
				return err
			}
			_, value, _ := strings.Cut(metrics, "\nholdfast_replicas_agreed_timestamp_seconds ")
			var agreed float64
			_, err = fmt.Sscan(value, &agreed)
			if err == nil && int64(agreed) <= since.Unix() {
				return fmt.Errorf("%s has found no agreement since %v", n.ID, since)
			}
			return err
		})
	}
}
