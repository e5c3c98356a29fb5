package advisory

import "golang.org/x/sys/unix"

// blockSize returns the unit of the block counts. Bsize is only the preferred size of a transfer, which a FUSE file
// system can set far higher. The kernel copies it to Frsize if the file system leaves that unset.
func blockSize(fs *unix.Statfs_t) int64 { return int64(fs.Frsize) }
