//go:build integration && nightly

package clustertest

import "testing"

// It is not parallel, because building the releases fills the cores.
func TestUpgradeOfAStoppedClusterFromLaterReleases(t *testing.T) {
	upgradeStoppedClusters(t, releases(t)[1:])
}
