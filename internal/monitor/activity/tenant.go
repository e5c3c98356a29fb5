package activity

import "math"

// Tenant is what an identity uses of its quota on one node.
type Tenant struct {
	Identity                         string
	Grants, Bytes, Waiters, Sessions Use
}

// Percent returns the highest use of any of its quotas.
func (t Tenant) Percent() int {
	return max(t.Grants.Percent(), t.Bytes.Percent(), t.Waiters.Percent(), t.Sessions.Percent())
}

// Use is the use of one quota, which is math.MaxInt if there is no limit.
type Use struct{ Used, Quota int }

// Limited reports whether there is a limit.
func (u Use) Limited() bool { return u.Quota != math.MaxInt }

// Percent returns the used part of the quota, from 0 to 100.
func (u Use) Percent() int { return int(min(100*int64(u.Used)/int64(max(u.Quota, 1)), 100)) }
