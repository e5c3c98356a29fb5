package rotation

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
)

// transferTimeout allows for slow disks. The target may lead unwatched for that long if the response is lost.
const transferTimeout = 4 * time.Second

// mover moves the leadership.
type mover struct {
	admin   *adminclient.Client
	voters  []*Voter // the first leader is last
	mayMove bool     // a transfer has been accepted
}

func (m *mover) firstLeader() *Voter { return m.voters[len(m.voters)-1] }

// transfer outlasts an interrupt, because an abandoned request could take effect after the retreat.
func (m *mover) transfer(ctx context.Context, to *Voter) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), transferTimeout)
	defer cancel()
	_, err := m.admin.TransferLeadership(ctx, to.Node)
	m.mayMove = m.mayMove || err == nil
	return err
}

// retreat moves the leadership to the most trusted voter other than the suspect, which may be nil, and returns its name.
func (m *mover) retreat(ctx context.Context, suspect *Voter) (leader string, err error) {
	for _, to := range m.refuges(suspect) {
		err = m.transfer(ctx, to)
		if err == nil {
			return to.Node, nil
		}
	}
	return "", fmt.Errorf(`transfer the leadership back: %w; check "holdfast status", and run "holdfast leader transfer %s"`,
		err, m.firstLeader().Node)
}

// refuges lists the first leader, then the voters that serve all holders, and both again in case an election was lost. The
// others come last: one that is slow or untested is still better than one that stops jobs.
func (m *mover) refuges(suspect *Voter) []*Voter {
	var trusted, passed, others []*Voter
	for _, v := range slices.Backward(m.voters) {
		hasServed := v == m.firstLeader() && v.Outcome != HandedOver
		switch {
		case v == suspect || v.Outcome == Failed || v.unfit:
		case hasServed || v.servesAll():
			trusted = append(trusted, v)
		case v.Outcome == Passed:
			passed = append(passed, v)
		default:
			others = append(others, v)
		}
	}

	all := slices.Concat(trusted, trusted, passed, others)
	if len(all) == 0 { // the other voters are unfit
		return []*Voter{m.firstLeader()}
	}
	return all
}
