// Package gocronlock runs each tick of a gocron job on one of several schedulers. A [Locker] locks each run, and an
// [Elector] elects one scheduler for all jobs.
//
// It is a module of its own, so that the client does not depend on gocron. Its tests against a cluster are in
// client/examples, so that they add no modules to its users' go.sum.
package gocronlock
