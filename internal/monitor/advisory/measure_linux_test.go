package advisory

import (
	"math"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDisks(t *testing.T) {
	for name, c := range map[string]struct {
		mib, inodes, freeInodes uint64
		kind                    Kind
		text                    string
	}{
		"at both floors":         {256, 1e6, 1000, "", ""},
		"few bytes":              {255, 1e6, 1000, DiskLow, "only 255MiB free"},
		"few inodes":             {256, 1e6, 999, DiskLow, "only 999 inodes free"},
		"room for one segment":   {16, 1e6, 2, DiskLow, "16MiB and 2 inodes"},
		"no bytes for a segment": {15, 1e6, 1000, DiskFull, "will exit"},
		"no inode for a segment": {256, 1e6, 0, DiskFull, "only 0 inodes free"},
		"inodes are not counted": {256, 0, 0, "", ""},
		"inodes have no limit":   {256, 5, math.MaxUint64, "", ""},
	} {
		disk := diskOf(&unix.Statfs_t{Frsize: 1 << 20, Bsize: 1 << 24, Blocks: 1e6, Bavail: c.mib, Files: c.inodes, Ffree: c.freeInodes})
		got := append(Find([]Report{{Node: "n1", Disk: disk}}), Advisory{})[0]
		if got.Kind != c.kind || !strings.Contains(got.Text, c.text) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestUnknownDiskIsNotFull(t *testing.T) {
	dir := t.TempDir()
	if MeasureDisk(dir).Bytes == nil {
		t.Error("a real disk was not measured")
	}
	found := Find([]Report{{Disk: MeasureDisk(dir + "/missing")}, {Disk: diskOf(&unix.Statfs_t{})}})
	if len(found) > 0 {
		t.Error(found)
	}
}
