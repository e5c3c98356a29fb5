package advisory

// The floors are absolute, because what a node needs does not grow with its disk.
const (
	lowBytes  = 16 * SegmentBytes
	lowInodes = 1000

	// SegmentBytes is the size of a log segment, which is allocated at once.
	SegmentBytes = 16 << 20
)

// Disk is what is free on a file system. A field is nil if it is unknown.
type Disk struct {
	Bytes  *int64 `json:"bytes,omitempty"`
	Inodes *int64 `json:"inodes,omitempty"`
}

// LowOnBytes reports whether the free space is known to be below the floor.
func (d Disk) LowOnBytes() bool { return below(d.Bytes, lowBytes) }

// LowOnInodes is LowOnBytes for inodes.
func (d Disk) LowOnInodes() bool { return below(d.Inodes, lowInodes) }

func (d Disk) full() bool { return below(d.Bytes, SegmentBytes) || below(d.Inodes, 1) }

func below(free *int64, floor int64) bool { return free != nil && *free < floor }
