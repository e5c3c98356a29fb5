package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"os"
	"slices"
)

// bbolt panics on a corrupt file, sometimes on a goroutine of its own where the panic cannot be recovered,
// and a truncated file faults in its memory map. The whole page tree is therefore verified with plain reads
// before bbolt opens the file.

// The constants below describe bbolt's file format. They mirror the structs in its package internal/common, which
// cannot be imported. A name that ends in At is the offset of a field within its struct.

// The page header (Page).
const (
	boltPageIDAt       = 0  // uint64
	boltPageTypeAt     = 8  // uint16
	boltPageCountAt    = 10 // uint16: the number of elements, which follow the header
	boltPageOverflowAt = 12 // uint32: the number of further pages that this one extends into
	boltHeaderLen      = 16
)

// The page types.
const (
	boltBranch   = 0x01
	boltLeaf     = 0x02
	boltFreelist = 0x10
)

// The body of a meta page (Meta).
const (
	boltMetaMagicAt     = 0  // uint32
	boltMetaVersionAt   = 4  // uint32
	boltMetaPageSizeAt  = 8  // uint32
	boltMetaRootAt      = 16 // uint64: the page ID in the root bucket's header
	boltMetaFreelistAt  = 32 // uint64
	boltMetaAllocatedAt = 40 // uint64
	boltMetaTxAt        = 48 // uint64
	boltMetaChecksumAt  = 56 // uint64: FNV-1a of the fields before it
	boltMetaLen         = 64

	boltMagic     = 0xED0CDAED
	boltVersion   = 2
	boltMetaPages = 2 // pages 0 and 1, which transactions write in turn
)

// The elements of a branch (branchPageElement) and of a leaf (leafPageElement). The position of a key is relative to
// its element, and a leaf's value follows its key.
const (
	boltBranchKeyPosAt  = 0 // uint32
	boltBranchKeySizeAt = 4 // uint32
	boltBranchChildAt   = 8 // uint64: a page ID

	boltLeafFlagsAt     = 0  // uint32
	boltLeafKeyPosAt    = 4  // uint32
	boltLeafKeySizeAt   = 8  // uint32
	boltLeafValueSizeAt = 12 // uint32

	boltElementLen = 16
	boltBucketFlag = 0x01 // in a leaf element's flags: the value is a bucket
)

// The header of a bucket's value (InBucket).
const (
	boltBucketRootAt    = 0 // uint64: a page ID, or boltInlineBucket
	boltBucketHeaderLen = 16

	boltInlineBucket = 0 // as the root's page ID: the bucket's only page follows the header
)

// The freelist, whose elements are page IDs.
const (
	boltPageIDLen    = 8
	boltNoFreelist   = math.MaxUint64 // as the freelist's page ID: bbolt derives the list from the tree
	boltLongFreelist = math.MaxUint16 // as the freelist's count: the first element holds the real count
)

// Limits beyond which a file counts as corrupt.
const (
	boltMinPageSize = 512
	boltMaxPageSize = 16 << 20
	boltMaxDepth    = 32
)

// boltAccess says how a file is going to be opened. A reader tolerates damage that affects only writes,
// so that Recover can still save the data of a node that refuses to start.
type boltAccess int

const (
	forReading boltAccess = iota
	forWriting
)

var boltOrder = binary.NativeEndian // bbolt uses the machine's byte order

// boltMeta is the content of a meta page.
type boltMeta struct {
	pageSize  uint32
	root      uint64 // root page of the tree
	allocated uint64 // number of pages, and so the first page ID that was never allocated
	freelist  uint64 // page that lists the free pages, or boltNoFreelist
	tx        uint64 // ID of the transaction that wrote the page
}

// boltVerifier is the state of one call of verifyBolt.
type boltVerifier struct {
	f       *os.File
	access  boltAccess
	meta    boltMeta
	seen    []bool          // by page ID: a reference to the page has been found
	buckets map[string]bool // names at the root
}

// verifyBolt verifies every page that is in use and, for a writer, the freelist. Its error states the defect; the
// caller adds the path and the remedy.
func verifyBolt(path string, access boltAccess, wantBuckets ...string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.Size() == 0 {
		return errors.New("the file is empty")
	}

	v := &boltVerifier{f: f, access: access, buckets: map[string]bool{}}
	if v.meta, err = readBoltMeta(f, info.Size()); err != nil {
		return err
	}
	pages := uint64(info.Size()) / uint64(v.meta.pageSize)
	if v.meta.allocated > pages {
		return fmt.Errorf("the file is truncated: %d pages of %d bytes, expected at least %d",
			pages, v.meta.pageSize, v.meta.allocated)
	}

	v.seen = make([]bool, v.meta.allocated)
	if err := v.walk(v.meta.root, nil, nil, 0, true); err != nil {
		return err
	}
	for _, b := range wantBuckets {
		if !v.buckets[b] {
			return fmt.Errorf("bucket %q is missing", b)
		}
	}

	if access == forWriting && v.meta.freelist != boltNoFreelist {
		if err := v.checkFreelist(); err != nil {
			return fmt.Errorf("freelist: %w", err)
		}
	}
	return nil
}

// readBoltMeta returns the newer of the valid meta pages: a power cut may have
// torn the one that was being written.
func readBoltMeta(f io.ReaderAt, size int64) (best boltMeta, err error) {
	found := false
	var failed error // an I/O error, which is more useful than "not found"
	try := func(off int64) {
		buf := make([]byte, boltHeaderLen+boltMetaLen)
		if _, err := f.ReadAt(buf, off); err != nil {
			if failed == nil && !errors.Is(err, io.EOF) {
				failed = err
			}
			return
		}

		body := buf[boltHeaderLen:]
		sum := fnv.New64a()
		_, _ = sum.Write(body[:boltMetaChecksumAt])
		knownFormat := boltOrder.Uint32(body[boltMetaMagicAt:]) == boltMagic &&
			boltOrder.Uint32(body[boltMetaVersionAt:]) == boltVersion
		intact := boltOrder.Uint64(body[boltMetaChecksumAt:]) == sum.Sum64()
		if !knownFormat || !intact {
			return
		}

		meta := boltMeta{
			pageSize:  boltOrder.Uint32(body[boltMetaPageSizeAt:]),
			root:      boltOrder.Uint64(body[boltMetaRootAt:]),
			freelist:  boltOrder.Uint64(body[boltMetaFreelistAt:]),
			allocated: boltOrder.Uint64(body[boltMetaAllocatedAt:]),
			tx:        boltOrder.Uint64(body[boltMetaTxAt:]),
		}
		plausible := meta.pageSize >= boltMinPageSize && meta.pageSize <= boltMaxPageSize
		newest := !found || meta.tx > best.tx
		if plausible && newest {
			best = meta
			found = true
		}
	}

	// The second meta page lies one page into the file. If the first cannot tell the page size, search the powers of
	// two from 1 KiB, as bbolt does.
	try(0)
	if found {
		try(int64(best.pageSize))
	}
	for off := int64(1024); !found && off <= boltMaxPageSize && off < size; off *= 2 {
		try(off)
	}

	switch {
	case found:
		return best, nil
	case failed != nil:
		return best, failed
	}
	return best, errors.New("not a bbolt file, or both meta pages are corrupt")
}

// walk verifies the subtree at pageID, whose keys must satisfy lo <= key < hi. A nil bound is open. inRoot says that
// the page belongs to the root bucket, which holds only other buckets.
func (v *boltVerifier) walk(pageID uint64, lo, hi []byte, depth int, inRoot bool) error {
	if depth > boltMaxDepth {
		return fmt.Errorf("page %d: the tree is too deep", pageID)
	}
	page, err := v.load(pageID)
	if err != nil {
		return err
	}
	if err := v.checkPage(pageID, page, lo, hi, depth, inRoot); err != nil {
		return err
	}

	// When bbolt rewrites a page, it finds the parent's element by the page's first key. If the two keys differ,
	// it adds a second element, and the old one points to a page that is then reused.
	hasParent := lo != nil
	if v.access == forWriting && hasParent && !bytes.Equal(firstBoltKey(page), lo) {
		return fmt.Errorf("page %d does not begin with the key that its parent lists", pageID)
	}
	return nil
}

// mark records a reference to a page. A page has at most one, from the tree or from the freelist.
func (v *boltVerifier) mark(pageID uint64) error {
	if pageID < boltMetaPages || pageID >= v.meta.allocated {
		return fmt.Errorf("page %d is out of range", pageID)
	}
	if v.seen[pageID] {
		return fmt.Errorf("page %d is used twice", pageID)
	}
	v.seen[pageID] = true
	return nil
}

// load reads a page with its overflow pages and marks them as seen.
func (v *boltVerifier) load(pageID uint64) ([]byte, error) {
	size := uint64(v.meta.pageSize)
	if err := v.mark(pageID); err != nil {
		return nil, err
	}

	var head [boltHeaderLen]byte
	if _, err := v.f.ReadAt(head[:], int64(pageID*size)); err != nil {
		return nil, fmt.Errorf("page %d: %w", pageID, err)
	}
	overflow := uint64(boltOrder.Uint32(head[boltPageOverflowAt:]))
	if id := boltOrder.Uint64(head[boltPageIDAt:]); id != pageID {
		return nil, fmt.Errorf("page %d has page ID %d in its header", pageID, id)
	}

	if overflow >= v.meta.allocated-pageID {
		return nil, fmt.Errorf("page %d extends past the end of the file", pageID)
	}
	for i := pageID + 1; i <= pageID+overflow; i++ {
		if err := v.mark(i); err != nil {
			return nil, err
		}
	}

	page := make([]byte, (overflow+1)*size)
	if err := v.readStructure(page, int64(pageID*size)); err != nil {
		return nil, fmt.Errorf("page %d: %w", pageID, err)
	}
	return page, nil
}

// readStructure fills page from offset at, but skips plain values in a leaf's overflow. Those are log
// entries, most of the file, and have a checksum that is verified when they are used.
func (v *boltVerifier) readStructure(page []byte, at int64) error {
	size := int(v.meta.pageSize)
	if _, err := v.f.ReadAt(page[:size], at); err != nil {
		return err
	}
	if len(page) == size {
		return nil // no overflow
	}

	// Values can be skipped only in a leaf, and only if the elements that locate them have been read already.
	pageType := boltPageType(page)
	count := boltPageCount(page)
	if pageType != boltLeaf || boltElementAt(count) > size {
		_, err := v.f.ReadAt(page, at)
		return err
	}

	for i := range count {
		key, value, err := boltElement(page, i, pageType)
		if err != nil {
			return nil // checkPage reports it
		}
		off := boltElementAt(i)
		start := off + int(boltOrder.Uint32(page[off+boltLeafKeyPosAt:]))
		length := len(key)
		if isBoltBucket(page, i) {
			length += len(value)
		}
		if _, err := v.f.ReadAt(page[start:start+length], at+int64(start)); err != nil {
			return err
		}
	}
	return nil
}

// checkPage verifies the elements of a branch or leaf, and the subtrees and buckets that they refer to. The page is
// the one at pageID, or an inline page within it. The other arguments are those of walk.
func (v *boltVerifier) checkPage(pageID uint64, page, lo, hi []byte, depth int, inRoot bool) error {
	pageType := boltPageType(page)
	count := boltPageCount(page)
	if pageType != boltBranch && pageType != boltLeaf {
		return fmt.Errorf("page %d has unknown type %#x", pageID, pageType)
	}
	if boltElementAt(count) > len(page) {
		return fmt.Errorf("page %d has too many elements (%d)", pageID, count)
	}
	if pageType == boltBranch && count == 0 {
		return fmt.Errorf("page %d is an empty branch", pageID)
	}

	prev := lo
	for i := range count {
		key, value, err := boltElement(page, i, pageType)
		if err != nil {
			return fmt.Errorf("page %d element %d: %w", pageID, i, err)
		}

		// Keys ascend strictly, but the first one may equal the lower bound.
		order := bytes.Compare(prev, key)
		repeated := i > 0 && order == 0
		tooLow := prev != nil && (order > 0 || repeated)
		tooHigh := hi != nil && bytes.Compare(key, hi) >= 0
		if tooLow || tooHigh {
			return fmt.Errorf("page %d element %d: key is out of order", pageID, i)
		}
		prev = key

		switch {
		case pageType == boltBranch:
			// A child's keys end where those of the next child begin.
			next := hi
			if i+1 < count {
				if next, _, err = boltElement(page, i+1, pageType); err != nil {
					return fmt.Errorf("page %d element %d: %w", pageID, i+1, err)
				}
			}
			child := boltOrder.Uint64(page[boltElementAt(i)+boltBranchChildAt:])
			if err := v.walk(child, key, next, depth+1, inRoot); err != nil {
				return err
			}
		case isBoltBucket(page, i):
			if err := v.checkBucket(pageID, value, depth); err != nil {
				return err
			}
			if inRoot {
				v.buckets[string(key)] = true
			}
		case inRoot:
			return fmt.Errorf("page %d element %d: root element is not marked as a bucket", pageID, i)
		}
	}
	return nil
}

// checkBucket follows a bucket's root page, or checks the page inlined in its value.
func (v *boltVerifier) checkBucket(pageID uint64, value []byte, depth int) error {
	if len(value) < boltBucketHeaderLen {
		return fmt.Errorf("page %d: bucket header is truncated", pageID)
	}
	if root := boltOrder.Uint64(value[boltBucketRootAt:]); root != boltInlineBucket {
		return v.walk(root, nil, nil, depth+1, false)
	}

	inline := value[boltBucketHeaderLen:]
	if len(inline) < boltHeaderLen || boltPageType(inline) != boltLeaf {
		return fmt.Errorf("page %d: inline bucket page is corrupt", pageID)
	}
	// An inline page has ID 0. With another ID, bbolt would free that page when the bucket gets a page of its own.
	if id := boltOrder.Uint64(inline[boltPageIDAt:]); id != 0 && v.access == forWriting {
		return fmt.Errorf("page %d: inline bucket has page ID %d in its header", pageID, id)
	}
	return v.checkPage(pageID, inline, nil, nil, depth+1, false)
}

// checkFreelist verifies that bbolt may overwrite each page on the freelist. It needs the marks that walk leaves
// in seen. A free page that is missing from the list only wastes space, and is accepted.
func (v *boltVerifier) checkFreelist() error {
	pageID := v.meta.freelist
	page, err := v.load(pageID)
	if err != nil {
		return err
	}
	if pageType := boltPageType(page); pageType != boltFreelist {
		return fmt.Errorf("page %d has the wrong type %#x", pageID, pageType)
	}

	count := uint64(boltPageCount(page))
	ids := page[boltHeaderLen:]
	if count == boltLongFreelist {
		count = boltOrder.Uint64(ids)
		ids = ids[boltPageIDLen:]
	}
	if count > uint64(len(ids)/boltPageIDLen) {
		return fmt.Errorf("page %d has too many elements (%d)", pageID, count)
	}

	for id := range slices.Chunk(ids[:count*boltPageIDLen], boltPageIDLen) {
		if err := v.mark(boltOrder.Uint64(id)); err != nil {
			return err
		}
	}
	return nil
}

func boltPageType(page []byte) uint16 { return boltOrder.Uint16(page[boltPageTypeAt:]) }
func boltPageCount(page []byte) int   { return int(boltOrder.Uint16(page[boltPageCountAt:])) }

// boltElementAt returns the offset of element i in its page, which is also where the elements before it end.
func boltElementAt(i int) int { return boltHeaderLen + i*boltElementLen }

// isBoltBucket reports whether the value of a leaf's element i is a bucket.
func isBoltBucket(leaf []byte, i int) bool {
	return boltOrder.Uint32(leaf[boltElementAt(i)+boltLeafFlagsAt:])&boltBucketFlag != 0
}

// firstBoltKey returns the first key of a verified page, or nil if the page is empty.
func firstBoltKey(page []byte) []byte {
	if boltPageCount(page) == 0 {
		return nil
	}
	key, _, _ := boltElement(page, 0, boltPageType(page))
	return key
}

// boltElement returns the key and, on a leaf, the value of element i, within the page.
func boltElement(page []byte, i int, pageType uint16) (key, value []byte, err error) {
	off := boltElementAt(i)
	element := page[off : off+boltElementLen]
	var keyPos, keySize, valueSize uint64
	if pageType == boltLeaf {
		keyPos = uint64(boltOrder.Uint32(element[boltLeafKeyPosAt:]))
		keySize = uint64(boltOrder.Uint32(element[boltLeafKeySizeAt:]))
		valueSize = uint64(boltOrder.Uint32(element[boltLeafValueSizeAt:]))
	} else {
		keyPos = uint64(boltOrder.Uint32(element[boltBranchKeyPosAt:]))
		keySize = uint64(boltOrder.Uint32(element[boltBranchKeySizeAt:]))
	}

	keyStart := uint64(off) + keyPos
	keyEnd := keyStart + keySize
	valueEnd := keyEnd + valueSize
	overlapsElement := keyPos < boltElementLen
	if keySize == 0 || overlapsElement || valueEnd > uint64(len(page)) {
		return nil, nil, errors.New("points outside its page")
	}
	return page[keyStart:keyEnd], page[keyEnd:valueEnd], nil
}
