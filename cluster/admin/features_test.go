package admin

import (
	"reflect"
	"slices"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
)

// A changed signature must not turn a feature off in silence.
func TestARealNodeHasEveryFeature(t *testing.T) {
	f := featuresOf(Config{Node: new(cluster.Node), Clients: new(frontend.Server), Locks: new(fsm.Table)})
	addedByNode := []string{"drift", "expiries", "rejections", "ages", "advisor", "replicas"} // tests of whole nodes cover these
	for field, value := range reflect.ValueOf(f).Fields() {
		if value.IsNil() && !slices.Contains(addedByNode, field.Name) {
			t.Errorf("%s is missing", field.Name)
		}
	}
}
