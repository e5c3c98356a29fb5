package jobs

import "container/list"

// The most jobs that an index holds. A scheduled job runs under --once or --at-least.
const (
	MaxScheduled   = 3000
	MaxUnscheduled = 1000
)

// A group is a set of jobs that can displace each other. One-off keys, such as one for each commit, thus displace
// neither the jobs of another identity nor those that have run again.
type group struct {
	Identity  string `json:"identity,omitempty"` // of the latest holder
	Scheduled bool   `json:"scheduled,omitempty"`
	Repeated  bool   `json:"repeated,omitempty"` // more than one run has ended
}

// A pool is a capacity that groups share.
type pool struct {
	size, capacity int
	groups         map[group]*list.List // of *job, the least recently seen first
}

func newPool(capacity int) pool { return pool{capacity: capacity, groups: make(map[group]*list.List)} }

func (x *Index) poolOf(j *job) *pool {
	if j.Scheduled {
		return &x.scheduled
	}
	return &x.unscheduled
}

// take removes a job from its group so that it can be changed, or creates it. put must follow.
func (x *Index) take(key string) *job {
	j := x.jobs[key]
	if j == nil {
		return &job{record: record{Key: key, UnrecordedAt: x.unrecorded[cellOf([]byte(key))]}}
	}
	x.poolOf(j).remove(j)
	return j
}

// put stores a job as the most recent of its group, and evicts another if the pool is full.
func (x *Index) put(j *job) {
	p := x.poolOf(j)
	x.jobs[j.Key] = j
	p.add(j)
	if p.size <= p.capacity {
		return
	}

	evicted := p.oldestOfLargest()
	p.remove(evicted)
	delete(x.jobs, evicted.Key)
	x.doubt([]byte(evicted.Key), x.Latest)
}

func (p *pool) add(j *job) {
	if p.groups[j.group] == nil {
		p.groups[j.group] = list.New()
	}
	j.place = p.groups[j.group].PushBack(j)
	p.size++
}

func (p *pool) remove(j *job) {
	members := p.groups[j.group]
	members.Remove(j.place)
	j.place = nil
	p.size--
	if members.Len() == 0 {
		delete(p.groups, j.group)
	}
}

// oldestOfLargest returns the least recently seen job of the largest groups.
func (p *pool) oldestOfLargest() (oldest *job) {
	largest := 0
	for _, members := range p.groups {
		first := members.Front().Value.(*job)
		winsTie := members.Len() == largest && first.SeenIndex < oldest.SeenIndex
		if members.Len() > largest || winsTie {
			largest = members.Len()
			oldest = first
		}
	}
	return oldest
}
