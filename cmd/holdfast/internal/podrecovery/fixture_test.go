package podrecovery

import (
	"encoding/json"
	"maps"
	"os"
	"testing"
)

// Release 0.13 left these StatefulSets of its chart on Kubernetes 1.34, in a recovery with
// "--lost locks-holdfast-0 --reverted locks-holdfast-2": one at a declined plan, and one at the end.
func TestReleasedAnnotations(t *testing.T) {
	for file, want := range map[string]struct {
		size            int
		usesRevertedDir bool
	}{
		"43e5053-stopped.json":   {3, true},
		"43e5053-recovered.json": {0, false},
	} {
		t.Run(file, func(t *testing.T) {
			text, err := os.ReadFile("testdata/" + file)
			if err != nil {
				t.Fatal(err)
			}
			set := convert[statefulSet](json.RawMessage(text))
			if err := set.checkSupported(); err != nil {
				t.Fatal(err)
			}

			if got := set.recordedSize(); got != want.size {
				t.Errorf("the recorded size is %d, want %d", got, want.size)
			}
			dirs, err := set.revertedDirs()
			if err != nil || !maps.Equal(dirs, map[string]string{"locks-holdfast-2": "/var/lib/holdfast"}) {
				t.Errorf("the reverted directories are %v (%v)", dirs, err)
			}
			if got := set.usesRevertedDir(); got != want.usesRevertedDir {
				t.Errorf("a pod would use a reverted directory: %t", got)
			}
		})
	}
}
