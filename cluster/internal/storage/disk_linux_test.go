package storage

import "golang.org/x/sys/unix"

// supportsDirectIO reports whether statx says that the file supports direct I/O, and only from aligned
// memory.
func (s *testSegment) supportsDirectIO() bool {
	var st unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, s.Name(), 0, unix.STATX_DIOALIGN, &st) == nil && st.Dio_mem_align > 1 && st.Dio_offset_align <= blockSize
}
