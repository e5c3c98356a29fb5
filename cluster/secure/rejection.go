package secure

import "github.com/holdfast-lock/holdfast/internal/adminapi"

// Rejections lists the failed reloads under the node's name. Unlike Stale, it omits files that have only just changed,
// and it never waits for the disk. r may be nil.
func (r *Reloader) Rejections(node string) (list []adminapi.Rejection) {
	if r == nil {
		return nil
	}

	rejected, _ := r.rejected.Load().([]string)
	for _, what := range rejected {
		list = append(list, adminapi.Rejection{Node: node, What: what})
	}
	return list
}
