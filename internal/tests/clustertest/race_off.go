//go:build !race

package clustertest

// raceDetector reports whether the test is built with the race detector.
const raceDetector = false
