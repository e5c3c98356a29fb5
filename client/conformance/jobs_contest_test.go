//go:build linux

package conformance

import (
	"slices"
	"strings"
	"time"
)

const (
	// defaultLease is that of every official client.
	defaultLease = 15 * time.Second
	// succession is the time within which a waiting rival starts once a job has ended or has stopped renewing.
	succession = defaultLease + 5*time.Second
)

// A contest is one client's job, and the rivals that wait for its key. Each is the function of a campaign, which runs on
// after a loss until it is finished.
type contest struct {
	key        string
	terminates bool // see jobClient
	holder     *host
	others     []*host

	job     *call
	waiting []*call // the rivals that have not run
	outcome
}

// An outcome is what a fault has done to a contest.
type outcome struct {
	overlap bool // a rival started while the job ran
	stopped bool // the job was told to stop, or was terminated
	starved int  // rivals that never ran
}

func (o outcome) String() string {
	var words []string
	if o.overlap {
		words = append(words, "OVERLAP")
	} else if o.stopped {
		words = append(words, "stopped")
	}
	if o.starved > 0 {
		words = append(words, "starved")
	}
	if len(words) == 0 {
		return "ok"
	}
	return strings.Join(words, ",")
}

func (k *contest) campaign(h *host) *call {
	return h.send("campaign", command{Key: k.key, LeaseMS: int(defaultLease.Milliseconds())})
}

// startJob returns once the job runs and the rivals have been started.
func (k *contest) startJob() {
	k.job = k.campaign(k.holder)
	k.holder.granted = k.job.optional().succeeds().at
	for _, h := range k.others {
		k.waiting = append(k.waiting, k.campaign(h))
	}
}

// finishJob records what has happened while the job ran, and lets it return.
func (k *contest) finishJob() {
	end := time.Now()
	k.stopped = !k.job.lostAt().IsZero()
	if terminated, ok := k.job.peek(); ok {
		k.holder.require(k.terminates, "the campaign ended or began another term while its function ran")
		k.stopped = true
		end = terminated.at
	}
	for _, rival := range k.waiting {
		if r, ok := rival.peek(); ok && r.Token != 0 && r.at.Before(end) {
			k.overlap = true
			k.holder.logf("a rival started at %.3f", r.at.Sub(k.holder.start).Seconds())
		}
	}
	k.job.finish(false)
}

// passKey finishes any function that has started, so that the next can. That includes the job's own, because a campaign
// that has lost its lock begins again.
func (k *contest) passKey() {
	finishIfStarted(k.job)
	k.waiting = slices.DeleteFunc(k.waiting, finishIfStarted)
	k.starved = len(k.waiting)
}

func finishIfStarted(campaign *call) bool {
	started := campaign.done() && campaign.reply().Token != 0
	if started {
		campaign.finish(false)
	}
	return started
}

// transcripts returns those of the job and of the rivals that never ran.
func (k *contest) transcripts() string {
	all := []string{k.holder.tail()}
	for _, rival := range k.waiting {
		all = append(all, rival.p.c.tail())
	}
	return strings.Join(all, "\n\n")
}
