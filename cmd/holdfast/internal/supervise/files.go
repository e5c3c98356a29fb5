//go:build unix

package supervise

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A fileID identifies a file, a pipe or a socket, whatever its name.
type fileID struct{ Device, Inode uint64 }

func idOf(stat *unix.Stat_t) fileID { return fileID{uint64(stat.Dev), uint64(stat.Ino)} }

// outputIDs identifies the files, except /dev/null, which daemons have open too.
func outputIDs(files ...*os.File) (ids []fileID) {
	var null unix.Stat_t
	_ = unix.Stat(os.DevNull, &null)
	for _, file := range files {
		var stat unix.Stat_t
		err := unix.Fstat(int(file.Fd()), &stat)
		if err == nil && idOf(&stat) != idOf(&null) {
			ids = append(ids, idOf(&stat))
		}
	}
	return ids
}

// The methods below never open a link in /proc/PID/fd, because opening a named pipe can block.

func (*host) input(pid int) (fileID, bool) {
	id, kind, err := identify(fmt.Sprintf("/proc/%d/fd/0", pid))
	switch {
	case err != nil:
	case kind == unix.S_IFIFO:
		return id, true
	case kind == unix.S_IFSOCK:
		id.Inode = socketPeer(id.Inode)
		return id, id.Inode != 0
	}
	return fileID{}, false
}

func (*host) outputs(pid int) (ids []fileID, ok bool) {
	const writable = 0o200 // a link in /proc/PID/fd has the mode of its descriptor
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	for _, fd := range listIDs(dir) {
		path := fmt.Sprintf("%s/%d", dir, fd)
		link, err := os.Lstat(path)
		if err != nil || link.Mode()&writable == 0 {
			continue
		}
		id, _, err := identify(path)
		if err == nil {
			ids = append(ids, id)
		}
	}

	// This link needs the same permission, and an exiting process loses it before it closes its files.
	_, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return ids, err == nil
}

func (*host) awaitedPipe(pid int) (fileID, bool) {
	path := fmt.Sprintf("/proc/%d/fd/0", pid)
	before, _, _ := identify(path)
	pipe, _ := os.Readlink(path)
	isInherited := slices.ContainsFunc(listIDs("/proc/self/fd"), func(fd int) bool {
		own, _ := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
		return own == pipe
	})
	if !strings.HasPrefix(pipe, "pipe:") || isInherited {
		return fileID{}, false
	}

	// The file has the number and the arguments of the call in which the process is blocked or suspended.
	call, _ := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", pid))
	p, _ := readProcess(pid)
	isReading := strings.HasPrefix(string(call), fmt.Sprintf("%d 0x0 ", unix.SYS_READ)) && !p.suspended

	// A shell replaces its standard input for a redirected command, so the read may be of another file.
	after, _, err := identify(path)
	return after, isReading && err == nil && after == before
}
