package supervise

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// identify follows a link, and returns the file's ID and its type, such as S_IFIFO. It uses cached attributes, so that
// a network or FUSE file system that hangs cannot stop the watchdog.
func identify(path string) (id fileID, kind uint32, err error) {
	var cached unix.Statx_t
	err = unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_INO, &cached)
	if err != unix.ENOSYS && err != unix.EPERM {
		return fileID{unix.Mkdev(cached.Dev_major, cached.Dev_minor), cached.Ino}, uint32(cached.Mode) & unix.S_IFMT, err
	}

	var stat unix.Stat_t // an old kernel or seccomp profile lacks statx
	err = unix.Stat(path, &stat)
	return idOf(&stat), stat.Mode & unix.S_IFMT, err
}

// socketPeer returns the inode of the other end of a Unix socket, or 0 if it is unknown. See sock_diag(7).
func socketPeer(inode uint64) uint64 {
	const (
		showPeer      = 4 // UDIAG_SHOW_PEER
		peerAttribute = 2 // UNIX_DIAG_PEER
		noCookie      = ^uint32(0)
	)
	var request struct {
		Header              unix.NlMsghdr
		Family              uint8
		_                   [3]byte
		States, Inode, Show uint32
		Cookie              [2]uint32
	}
	request.Header = unix.NlMsghdr{Len: uint32(binary.Size(request)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	request.Family = unix.AF_UNIX
	request.Inode = uint32(inode)
	request.Show = showPeer
	request.Cookie = [2]uint32{noCookie, noCookie}

	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)

	// The kernel queues its reply during the write.
	message, _ := binary.Append(nil, binary.NativeEndian, request)
	_, _ = unix.Write(fd, message)
	buffer := make([]byte, 256)
	n, err := unix.Read(fd, buffer)
	if err != nil {
		return 0
	}

	var reply struct {
		Header    unix.NlMsghdr
		_         [16]byte // unix_diag_msg
		Attribute unix.RtAttr
		Peer      uint32
	}
	_, err = binary.Decode(buffer[:n], binary.NativeEndian, &reply)
	if err != nil || reply.Header.Type != unix.SOCK_DIAG_BY_FAMILY || reply.Attribute.Type != peerAttribute {
		return 0
	}
	return uint64(reply.Peer)
}
