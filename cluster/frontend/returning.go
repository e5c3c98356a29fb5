package frontend

import "time"

// returning says whether the next entry had better wait a moment. Clients that were just answered
// tend to ask for more at once, while the requests of the others are here already: two crowds
// that take turns, each in every other entry. An entry for both costs hardly more than one for
// half of them, and those who return do not wait for one that they just missed.
//
// So it is measured how soon as many operations have come as were answered, and waited for
// where that is no longer than an entry takes, or two for a crowd.
type returning struct {
	settled time.Duration // monotonic: when the latest entry was
	worth   time.Duration // how long those whom it answered may take
	due     int           // operations to come until as many have as were answered then
	back    time.Duration // how long that took the last time
}

// longestReturn bounds what is waited for, should a disk have been slow: twice this, at most.
const longestReturn = 2 * time.Millisecond

// crowd is how many clients take a while just to be woken. Up to the time of two entries none of them would be
// served sooner by taking turns. Where fewer take so long they are not returning: others are coming.
const crowd = 64

// answered notes that an entry is settled that was sealed then and answers n clients.
func (r *returning) answered(mono, sealed time.Duration, n int) {
	if r.due > 0 { // they had all the time of an entry, and did not come
		r.back = max(r.back, 4*(mono-r.settled)) // clearly more than is waited for
	}
	r.settled, r.worth = mono, mono-sealed
	if n >= crowd {
		r.worth *= 2
	}
	r.due = n - n/8 // a few are always late
}

// came notes one more operation.
func (r *returning) came(mono time.Duration) {
	if r.due == 0 {
		return
	}
	if r.due--; r.due == 0 {
		r.back = mono - r.settled
	}
}

// until is the monotonic time before which no entry had better be proposed.
func (r *returning) until() time.Duration {
	if r.due == 0 || r.back > min(r.worth, longestReturn) {
		return 0
	}
	return r.settled + 2*r.back
}
