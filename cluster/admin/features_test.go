package admin

import (
	"reflect"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
)

// A changed signature must not turn a feature off in silence.
func TestARealNodeHasEveryFeature(t *testing.T) {
	f := featuresOf(Config{Node: new(cluster.Node), Clients: new(frontend.Server), Locks: new(fsm.Table)})
	for field, value := range reflect.ValueOf(f).Fields() {
		if value.IsNil() && field.Name != "drift" && field.Name != "expiries" { // package node adds those, and operatorcmd tests them
			t.Errorf("%s is missing", field.Name)
		}
	}
}
