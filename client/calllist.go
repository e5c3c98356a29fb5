package client

// callLinks is a call's place in a callList.
type callLinks struct {
	prev, next *call
	list       *callList
}

// callList is a FIFO queue of calls with constant-time removal.
type callList struct {
	first, last *call
	n           int
}

func (l *callList) push(k *call) {
	k.list = l
	k.prev = l.last
	k.next = nil
	if l.last != nil {
		l.last.next = k
	} else {
		l.first = k
	}
	l.last = k
	l.n++
}

func (l *callList) pushFront(k *call) {
	k.list = l
	k.prev = nil
	k.next = l.first
	if l.first != nil {
		l.first.prev = k
	} else {
		l.last = k
	}
	l.first = k
	l.n++
}

// remove unlinks k. It does nothing on a nil list, which is k.list for a call that is in no list.
func (l *callList) remove(k *call) {
	if l == nil || k.list != l {
		return
	}

	if k.prev != nil {
		k.prev.next = k.next
	} else {
		l.first = k.next
	}
	if k.next != nil {
		k.next.prev = k.prev
	} else {
		l.last = k.prev
	}

	k.list = nil
	k.prev = nil
	k.next = nil
	l.n--
}

// all returns a copy of the list, so that the caller can remove calls while it iterates.
func (l *callList) all() []*call {
	res := make([]*call, 0, l.n)
	for k := l.first; k != nil; k = k.next {
		res = append(res, k)
	}
	return res
}

// pop removes and returns the first call, or nil.
func (l *callList) pop() *call {
	k := l.first
	if k != nil {
		l.remove(k)
	}
	return k
}
