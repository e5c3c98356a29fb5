package activity

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// ContentionWindow is how far back Contention looks. It forgets a minute at a time.
	ContentionWindow = minutesKept * time.Minute

	minutesKept   = 5
	keysPerMinute = 1024
)

// Contention counts failed attempts and time waited for the most contended keys. When a minute has too many keys,
// the less contended half is dropped, so the figures are lower bounds. The zero value is ready to use. It is not
// safe for concurrent use.
type Contention struct {
	minutes [minutesKept]minute
}

type minute struct {
	number int64
	keys   map[string]Waiting
}

// Waiting is what acquires of one key have experienced.
type Waiting struct {
	Failed  uint64 // answered Timeout or Busy
	Waiters int    // queued now
	Waited  time.Duration
}

// Plus returns the sum of both.
func (w Waiting) Plus(more Waiting) Waiting {
	return Waiting{w.Failed + more.Failed, w.Waiters + more.Waiters, w.Waited + more.Waited}
}

// score ranks keys: a failed attempt, a waiter and a second of waiting count the same.
func (w Waiting) score() float64 { return float64(w.Failed) + float64(w.Waiters) + w.Waited.Seconds() }

// Add adds to the figures of key, which it retains.
func (c *Contention) Add(key string, w Waiting, now time.Duration) {
	number := int64(now / time.Minute)
	m := &c.minutes[number%minutesKept]
	if m.keys == nil || m.number != number {
		*m = minute{number, make(map[string]Waiting)}
	}
	m.keys[key] = m.keys[key].Plus(w)
	if len(m.keys) <= keysPerMinute {
		return
	}
	scores := make([]float64, 0, len(m.keys))
	for _, w := range m.keys {
		scores = append(scores, w.score())
	}
	slices.Sort(scores)
	median := scores[len(scores)/2]
	maps.DeleteFunc(m.keys, func(_ string, w Waiting) bool { return w.score() <= median })
}

// Sum returns the figures by key for the window that ends now.
func (c *Contention) Sum(now time.Duration) map[string]Waiting {
	sum := make(map[string]Waiting)
	for _, m := range c.minutes {
		if m.number > int64(now/time.Minute)-minutesKept {
			for key, w := range m.keys {
				sum[key] = sum[key].Plus(w)
			}
		}
	}
	return sum
}

// For returns the figures as those of a key.
func (w Waiting) For(key string) ContendedKey {
	return ContendedKey{Key: key, Waiters: w.Waiters, Failed: w.Failed, WaitedMS: w.Waited.Milliseconds(), Score: w.score()}
}

// Rank appends further keys to list, and sorts it with the most contended first.
func Rank(list []ContendedKey, further map[string]Waiting) []ContendedKey {
	for key, w := range further {
		list = append(list, w.For(key))
	}
	slices.SortFunc(list, func(a, b ContendedKey) int {
		if a.Score != b.Score {
			return cmp.Compare(b.Score, a.Score)
		}
		return cmp.Compare(a.Key, b.Key)
	})
	return list
}
