package rotation

import (
	"context"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
)

// DrillKey is the lock that a production drill holds during its faults. Drills of all releases must agree on it.
const DrillKey = renewals.DrillPrefix + "running"

// CheckNoDrill names the holder of DrillKey, if it can see one. It does not use a client port.
func CheckNoDrill(ctx context.Context, o *adminclient.Client) error {
	ctx, cancel := context.WithTimeout(ctx, warnings.Timeout)
	defer cancel()
	list, _ := o.Locks(ctx, adminclient.Query{Prefix: DrillKey, Limit: 1}) // other checks report an outage
	if len(list.Locks) == 0 || list.Locks[0].Key != DrillKey {
		return nil
	}

	lock := list.Locks[0]
	return adminclient.Errorf(adminclient.ErrUnavailable,
		"a drill is already running: %s holds %s; wait until it ends or, if it has died, for %s", renewals.Holder(lock), DrillKey, lock.Left())
}
