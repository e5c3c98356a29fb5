//go:build linux || darwin

package advisory

import "golang.org/x/sys/unix"

// MeasureDisk measures the file system that holds dir. It blocks for as long as that hangs.
func MeasureDisk(dir string) Disk {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil {
		return Disk{}
	}
	return diskOf(&fs)
}

// diskOf leaves out what a file system does not count. Btrfs reports a total of 0 inodes, and CephFS -1 free ones.
func diskOf(fs *unix.Statfs_t) (d Disk) {
	bytes := int64(fs.Bavail) * blockSize(fs)
	if fs.Blocks > 0 && bytes >= 0 {
		d.Bytes = &bytes
	}

	inodes := int64(fs.Ffree)
	if fs.Files > 0 && inodes >= 0 {
		d.Inodes = &inodes
	}
	return d
}
