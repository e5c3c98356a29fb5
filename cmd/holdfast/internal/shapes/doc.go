// Package shapes tests "holdfast lock" with jobs of many shapes: scripts, pools, launchers and daemons. It ends each job
// in every way, with a rival waiting for the key, and judges only what a user would notice.
//
// TestShapes builds the jobs from the stand-ins in testdata/roles.py. TestPrograms runs real servers and launchers, and
// needs the build tag nightly. Both log their counts with -v. To count for another release, name its program in
// HOLDFAST_TEST_BINARY, and choose the flags of all jobs with -lock-flags.
package shapes
