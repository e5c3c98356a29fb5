package redisgateway

import (
	"slices"
	"sync"
)

// A connection has at most this many unanswered commands, with this many bytes. Beyond its first, each also takes one
// of the gateway's sharedSlots.
const (
	maxPipelined      = 2048
	maxPipelinedBytes = 1 << 20
	sharedSlots       = 16 << 10
)

// pipeline holds a connection's unanswered commands in order of arrival. The reader adds them, and the writer removes
// them.
type pipeline struct {
	slots chan struct{} // of the gateway

	mu      sync.Mutex
	changed sync.Cond
	queue   []*command
	bytes   int
	latest  map[string]*command // by key
	reading bool                // the reader has input that it has not added yet
	closed  bool                // no more commands are added
}

func newPipeline(slots chan struct{}) *pipeline {
	p := &pipeline{slots: slots, latest: map[string]*command{}}
	p.changed.L = &p.mu
	return p
}

// add waits until cmd fits, and appends it. It returns the unanswered command before it on the same key, if any.
// more says whether the reader has further input.
func (p *pipeline) add(cmd *command, more bool) (previous *command) {
	p.mu.Lock()
	defer p.mu.Unlock()

	// An empty pipeline takes any command, so that a connection makes progress even if others have all the slots.
	for len(p.queue) > 0 && !p.reserve(cmd) {
		p.changed.Wait()
	}

	cmd.first = len(p.queue) == 0
	p.queue = append(p.queue, cmd)
	p.bytes += cmd.size
	p.reading = more
	if cmd.key != "" {
		previous = p.latest[cmd.key]
		p.latest[cmd.key] = cmd
	}

	p.changed.Broadcast()
	return previous
}

// reserve takes a shared slot for cmd if one is free and the pipeline has room, and reports whether it did.
func (p *pipeline) reserve(cmd *command) bool {
	if len(p.queue) < maxPipelined && p.bytes+cmd.size <= maxPipelinedBytes {
		select {
		case p.slots <- struct{}{}:
			cmd.hasSlot = true
		default:
		}
	}
	return cmd.hasSlot
}

// head waits for a command and returns the oldest. It returns nil once the pipeline is closed and empty.
func (p *pipeline) head() *command {
	p.mu.Lock()
	defer p.mu.Unlock()

	for len(p.queue) == 0 {
		if p.closed {
			return nil
		}
		p.changed.Wait()
	}
	return p.queue[0]
}

// advance removes the oldest command, and returns the next one or nil.
func (p *pipeline) advance() *command {
	p.mu.Lock()
	defer p.mu.Unlock()

	cmd := p.queue[0]
	p.queue[0] = nil // or the array would keep the command alive
	p.queue = p.queue[1:]
	p.bytes -= cmd.size

	if p.latest[cmd.key] == cmd {
		delete(p.latest, cmd.key)
	}
	if cmd.hasSlot {
		<-p.slots
	}

	p.changed.Broadcast()
	if len(p.queue) == 0 {
		return nil
	}
	return p.queue[0]
}

// matching returns the commands that match, oldest first.
func (p *pipeline) matching(match func(*command) bool) []*command {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.queue), func(cmd *command) bool { return !match(cmd) })
}

// await waits for the results of the commands that match.
func (p *pipeline) await(match func(*command) bool) {
	for _, cmd := range p.matching(match) {
		<-cmd.done
	}
}

// setReading records whether the reader has input, and reports whether it may go on.
func (p *pipeline) setReading(reading bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reading = reading
	return !p.closed
}

func (p *pipeline) isReading() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reading
}

// closeIfIdle closes the pipeline if every command that has arrived is answered, and reports whether it did.
func (p *pipeline) closeIfIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	idle := len(p.queue) == 0 && !p.reading
	p.closed = p.closed || idle
	return idle
}

func (p *pipeline) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.reading = false
	p.changed.Broadcast()
}
