// Package memlimit finds how much memory the process can use before Linux kills it.
package memlimit

import (
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Of returns the lowest of the machine's memory and the limits of the process's cgroup and its ancestors, given
// the root of the file system. It returns 0 if none is known.
func Of(root fs.FS) (bytes int, source string) {
	lower := func(n int, from string) {
		if n > 0 && (bytes == 0 || n < bytes) {
			bytes = n
			source = from
		}
	}
	for line := range strings.Lines(read(root, "proc/meminfo")) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "MemTotal:" {
			lower(number(f[1], 1024), "the machine's memory")
		}
	}
	for line := range strings.Lines(read(root, "proc/self/cgroup")) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3) // ID, controllers, path
		if len(f) != 3 {
			continue
		}
		mount := "sys/fs/cgroup"
		file := "memory.max"
		if slices.Contains(strings.Split(f[1], ","), "memory") { // version 1
			mount = "sys/fs/cgroup/memory"
			file = "memory.limit_in_bytes"
		} else if f[1] != "" {
			continue
		}
		// A container may see its own cgroup at the mount point, whatever the path says.
		for dir := path.Clean("/" + f[2]); ; dir = path.Dir(dir) {
			lower(number(read(root, path.Join(mount, dir, file)), 1), "the cgroup's limit")
			if dir == "/" {
				break
			}
		}
	}
	return bytes, source
}

func read(root fs.FS, name string) string {
	text, _ := fs.ReadFile(root, name)
	return string(text)
}

// number returns text times unit, or 0 for "max" and anything else that is no usable number.
func number(text string, unit int) int {
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil || n > math.MaxInt/2/unit {
		return 0
	}
	return n * unit
}
