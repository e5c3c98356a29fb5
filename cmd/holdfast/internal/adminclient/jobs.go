package adminclient

import (
	"context"
	"errors"
	"net/url"
	"slices"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
)

// Jobs lists the jobs that q.Key or q.Prefix selects. Each member's list includes what the others knew, so it asks only
// the leader, unless that cannot answer. The error matches ErrNotServed if the members that respond keep no records.
func (c *Client) Jobs(ctx context.Context, q Query) (jobindex.List, error) {
	path := "/v1/jobs?" + q.encode(0)
	list, err := c.pageOfJobs(ctx, path)
	for err == nil && list.Next != "" {
		var page jobindex.List
		page, err = c.pageOfJobs(ctx, path+"&after="+url.QueryEscape(list.Next))
		list.Jobs = append(list.Jobs, page.Jobs...)
		list.Stale = list.Stale || page.Stale
		list.Now = page.Now
		list.Next = page.Next
	}
	return list, err
}

// ForgetJob removes a job from the list.
func (c *Client) ForgetJob(ctx context.Context, key string) (adminapi.Changed, error) {
	return c.change(ctx, "/v1/jobs/forget", adminapi.Change{Key: key})
}

func (c *Client) pageOfJobs(ctx context.Context, path string) (jobindex.List, error) {
	list, err := get[jobindex.List](ctx, c.read, path)
	if !errors.Is(err, ErrUnavailable) {
		return list, err
	}

	nodes, _ := c.UsableNodes(ctx) // without them, the first error stands
	i := slices.IndexFunc(nodes, func(s NodeStatus) bool { return !s.isOutsider() })
	if i < 0 {
		return list, err
	}
	for _, m := range nodes[i].Members {
		memberErr := c.readMember(ctx, m.Node, path, &list)
		if memberErr == nil {
			return list, nil
		}
		if errors.Is(memberErr, ErrNotServed) {
			err = Errorf(ErrNotServed, "no member that responds keeps records of jobs: start the nodes with a --history-bytes above 0")
		}
	}
	return list, err
}
