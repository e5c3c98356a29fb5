package fsm

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
)

// Nodes compare their hashes during a rolling upgrade, so a changed hash would report intact replicas as different. Never
// update these values: report a new hash in a new field of memberReport, in package cluster/node.
func TestHashIsPinned(t *testing.T) {
	for name, want := range map[string]uint64{
		"snapshot":            0x383d08e636b03902,
		"snapshot_identities": 0xf0f4f24c794676b4,
		"snapshot_extended":   0xd0e39b4b278ddeb0,
	} {
		text, err := os.ReadFile("testdata/" + name + ".golden")
		if err != nil {
			t.Fatal(err)
		}
		table := NewTable(fnv1a)
		if err := table.Restore(hex.NewDecoder(strings.NewReader(strings.TrimSpace(string(text))))); err != nil {
			t.Fatal(err)
		}
		if got := table.Hash(); got != want {
			t.Errorf("%s has the hash %#x, want %#x", name, got, want)
		}
	}

	// Each golden snapshot has one grant, which does not pin how grants are combined.
	if got, want := filled(t, 100).Hash(), uint64(0xb40f3ce6088e48d4); got != want {
		t.Errorf("100 grants have the hash %#x, want %#x", got, want)
	}
}
