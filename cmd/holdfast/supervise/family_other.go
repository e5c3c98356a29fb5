//go:build unix && !linux

package supervise

import "slices"

// seesGroups says that living can leave out one process.
const seesGroups = false

// living tells whether one of the process groups has a process.
func living(groups []int, _ int) bool { return slices.ContainsFunc(groups, answers) }

// family cannot tell here who descends from a process.
func family(pid int) []int { return []int{pid} }

// collectOrphans is for containers, which there are none of here.
func collectOrphans(...int) {}

// marked finds nobody: there is no /proc to read environments from.
func marked(string) []int { return nil }
