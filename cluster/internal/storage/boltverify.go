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

const (
	boltMagic    = 0xED0CDAED
	boltVersion  = 2
	boltBranch   = 0x01
	boltLeaf     = 0x02
	boltFreelist = 0x10
	boltHeader   = 16 // id:8 flags:2 count:2 overflow:4
	boltElem     = 16 // branch: pos:4 ksize:4 pgid:8; leaf: flags:4 pos:4 ksize:4 vsize:4
	boltMetaLen  = 64
	boltBucket   = 0x01
	boltMaxDepth = 32

	boltPageIDLen    = 8
	boltNoFreelist   = math.MaxUint64 // as the freelist's page ID: bbolt derives the list from the tree
	boltLongFreelist = math.MaxUint16 // as the freelist's count: the first element holds the real count
)

// boltAccess says how a file is going to be opened. A reader tolerates damage that affects only writes,
// so that Recover can still save the data of a node that refuses to start.
type boltAccess int

const (
	forReading boltAccess = iota
	forWriting
)

var boltOrder = binary.NativeEndian // bbolt uses the machine's byte order

type boltMeta struct {
	pageSize   uint32
	root, high uint64 // root page; first page ID that was never allocated
	freelist   uint64 // page that lists the free pages, or boltNoFreelist
	tx         uint64
}

type boltFile struct {
	f       *os.File
	access  boltAccess
	meta    boltMeta
	seen    []bool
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
	st, err := f.Stat()
	if err != nil {
		return err
	}
	if st.Size() == 0 {
		return errors.New("the file is empty")
	}
	c := &boltFile{f: f, access: access, buckets: map[string]bool{}}
	if c.meta, err = readBoltMeta(f, st.Size()); err != nil {
		return err
	}
	pages := uint64(st.Size()) / uint64(c.meta.pageSize)
	if c.meta.high > pages {
		return fmt.Errorf("the file is truncated: %d pages of %d bytes, expected at least %d", pages, c.meta.pageSize, c.meta.high)
	}
	c.seen = make([]bool, c.meta.high)
	if err := c.walk(c.meta.root, nil, nil, 0, true); err != nil {
		return err
	}
	for _, b := range wantBuckets {
		if !c.buckets[b] {
			return fmt.Errorf("bucket %q is missing", b)
		}
	}
	if access == forWriting && c.meta.freelist != boltNoFreelist {
		if err := c.checkFreelist(); err != nil {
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
		buf := make([]byte, boltHeader+boltMetaLen)
		if _, err := f.ReadAt(buf, off); err != nil {
			if failed == nil && !errors.Is(err, io.EOF) {
				failed = err
			}
			return
		}
		m := buf[boltHeader:]
		sum := fnv.New64a()
		_, _ = sum.Write(m[:56])
		if boltOrder.Uint32(m) != boltMagic || boltOrder.Uint32(m[4:]) != boltVersion || boltOrder.Uint64(m[56:]) != sum.Sum64() {
			return
		}
		meta := boltMeta{
			pageSize: boltOrder.Uint32(m[8:]), root: boltOrder.Uint64(m[16:]),
			freelist: boltOrder.Uint64(m[32:]), high: boltOrder.Uint64(m[40:]), tx: boltOrder.Uint64(m[48:]),
		}
		if meta.pageSize >= 512 && meta.pageSize <= 16<<20 && (!found || meta.tx > best.tx) {
			best = meta
			found = true
		}
	}
	try(0)
	if found {
		try(int64(best.pageSize))
	}
	for off := int64(1024); !found && off <= 16<<20 && off < size; off *= 2 {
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

// walk verifies the subtree at page pg, whose keys must satisfy lo <= key < hi. A nil bound is open.
func (c *boltFile) walk(pg uint64, lo, hi []byte, depth int, root bool) error {
	if depth > boltMaxDepth {
		return fmt.Errorf("page %d: the tree is too deep", pg)
	}
	page, err := c.load(pg)
	if err != nil {
		return err
	}
	if err := c.checkPage(pg, page, lo, hi, depth, root); err != nil {
		return err
	}
	// When bbolt rewrites a page, it finds the parent's element by the page's first key. If the two keys differ,
	// it adds a second element, and the old one points to a page that is then reused.
	hasParent := lo != nil
	if c.access == forWriting && hasParent && !bytes.Equal(firstBoltKey(page), lo) {
		return fmt.Errorf("page %d does not begin with the key that its parent lists", pg)
	}
	return nil
}

// mark records a reference to a page. A page has at most one, from the tree or from the freelist.
func (c *boltFile) mark(pg uint64) error {
	if pg < 2 || pg >= c.meta.high {
		return fmt.Errorf("page %d is out of range", pg)
	}
	if c.seen[pg] {
		return fmt.Errorf("page %d is used twice", pg)
	}
	c.seen[pg] = true
	return nil
}

// load reads a page with its overflow pages and marks them as seen.
func (c *boltFile) load(pg uint64) ([]byte, error) {
	size := uint64(c.meta.pageSize)
	if err := c.mark(pg); err != nil {
		return nil, err
	}
	var head [boltHeader]byte
	if _, err := c.f.ReadAt(head[:], int64(pg*size)); err != nil {
		return nil, fmt.Errorf("page %d: %w", pg, err)
	}
	over := uint64(boltOrder.Uint32(head[12:]))
	if id := boltOrder.Uint64(head[:]); id != pg {
		return nil, fmt.Errorf("page %d has page ID %d in its header", pg, id)
	}
	if over >= c.meta.high-pg {
		return nil, fmt.Errorf("page %d extends past the end of the file", pg)
	}
	for i := pg + 1; i <= pg+over; i++ {
		if err := c.mark(i); err != nil {
			return nil, err
		}
	}
	page := make([]byte, (over+1)*size)
	if err := c.readStructure(page, int64(pg*size)); err != nil {
		return nil, fmt.Errorf("page %d: %w", pg, err)
	}
	return page, nil
}

// readStructure fills page from offset at, but skips plain values in a leaf's overflow. Those are log
// entries, most of the file, and have a checksum that is verified when they are used.
func (c *boltFile) readStructure(page []byte, at int64) error {
	size := int(c.meta.pageSize)
	if _, err := c.f.ReadAt(page[:size], at); err != nil || len(page) == size {
		return err
	}
	flags := boltOrder.Uint16(page[8:])
	count := int(boltOrder.Uint16(page[10:]))
	if flags != boltLeaf || boltHeader+count*boltElem > size {
		_, err := c.f.ReadAt(page, at)
		return err
	}
	for i := range count {
		key, value, err := boltElement(page, i, flags)
		if err != nil {
			return nil // checkPage reports it
		}
		off := boltHeader + i*boltElem
		start := off + int(boltOrder.Uint32(page[off+4:]))
		length := len(key)
		if boltOrder.Uint32(page[off:])&boltBucket != 0 {
			length += len(value)
		}
		if _, err := c.f.ReadAt(page[start:start+length], at+int64(start)); err != nil {
			return err
		}
	}
	return nil
}

func (c *boltFile) checkPage(pg uint64, page, lo, hi []byte, depth int, root bool) error {
	flags := boltOrder.Uint16(page[8:])
	count := int(boltOrder.Uint16(page[10:]))
	if flags != boltBranch && flags != boltLeaf {
		return fmt.Errorf("page %d has unknown type %#x", pg, flags)
	}
	if boltHeader+count*boltElem > len(page) {
		return fmt.Errorf("page %d has too many elements (%d)", pg, count)
	}
	if flags == boltBranch && count == 0 {
		return fmt.Errorf("page %d is an empty branch", pg)
	}
	prev := lo
	for i := range count {
		key, rest, err := boltElement(page, i, flags)
		if err != nil {
			return fmt.Errorf("page %d element %d: %w", pg, i, err)
		}
		if cmp := bytes.Compare(prev, key); (prev != nil && (cmp > 0 || (i > 0 && cmp == 0))) || (hi != nil && bytes.Compare(key, hi) >= 0) {
			return fmt.Errorf("page %d element %d: key is out of order", pg, i)
		}
		prev = key
		off := boltHeader + i*boltElem
		switch {
		case flags == boltBranch:
			next := hi
			if i+1 < count {
				if next, _, err = boltElement(page, i+1, flags); err != nil {
					return fmt.Errorf("page %d element %d: %w", pg, i+1, err)
				}
			}
			if err := c.walk(boltOrder.Uint64(page[off+8:]), key, next, depth+1, root); err != nil {
				return err
			}
		case boltOrder.Uint32(page[off:])&boltBucket != 0:
			if err := c.checkBucket(pg, rest, depth); err != nil {
				return err
			}
			if root {
				c.buckets[string(key)] = true
			}
		case root:
			return fmt.Errorf("page %d element %d: root element is not marked as a bucket", pg, i)
		}
	}
	return nil
}

// checkBucket follows a bucket's root page, or checks the page inlined in its value.
func (c *boltFile) checkBucket(pg uint64, value []byte, depth int) error {
	if len(value) < 16 {
		return fmt.Errorf("page %d: bucket header is truncated", pg)
	}
	if root := boltOrder.Uint64(value); root != 0 {
		return c.walk(root, nil, nil, depth+1, false)
	}
	inline := value[16:]
	if len(inline) < boltHeader || boltOrder.Uint16(inline[8:]) != boltLeaf {
		return fmt.Errorf("page %d: inline bucket page is corrupt", pg)
	}
	// An inline page has ID 0. With another ID, bbolt would free that page when the bucket gets a page of its own.
	if id := boltOrder.Uint64(inline); id != 0 && c.access == forWriting {
		return fmt.Errorf("page %d: inline bucket has page ID %d in its header", pg, id)
	}
	return c.checkPage(pg, inline, nil, nil, depth+1, false)
}

// checkFreelist verifies that bbolt may overwrite each page on the freelist. It needs the marks that walk leaves
// in seen. A free page that is missing from the list only wastes space, and is accepted.
func (c *boltFile) checkFreelist() error {
	pg := c.meta.freelist
	page, err := c.load(pg)
	if err != nil {
		return err
	}
	if flags := boltOrder.Uint16(page[8:]); flags != boltFreelist {
		return fmt.Errorf("page %d has the wrong type %#x", pg, flags)
	}
	count := uint64(boltOrder.Uint16(page[10:]))
	ids := page[boltHeader:]
	if count == boltLongFreelist {
		count = boltOrder.Uint64(ids)
		ids = ids[boltPageIDLen:]
	}
	if count > uint64(len(ids)/boltPageIDLen) {
		return fmt.Errorf("page %d has too many elements (%d)", pg, count)
	}
	for id := range slices.Chunk(ids[:count*boltPageIDLen], boltPageIDLen) {
		if err := c.mark(boltOrder.Uint64(id)); err != nil {
			return err
		}
	}
	return nil
}

// firstBoltKey returns the first key of a verified page, or nil if the page is empty.
func firstBoltKey(page []byte) []byte {
	if count := boltOrder.Uint16(page[10:]); count == 0 {
		return nil
	}
	key, _, _ := boltElement(page, 0, boltOrder.Uint16(page[8:]))
	return key
}

// boltElement returns the key and, on a leaf, the value of element i, within the page.
func boltElement(page []byte, i int, flags uint16) (key, value []byte, err error) {
	off := boltHeader + i*boltElem
	e := page[off : off+boltElem]
	pos := uint64(boltOrder.Uint32(e))
	ksize := uint64(boltOrder.Uint32(e[4:]))
	vsize := uint64(0)
	if flags == boltLeaf {
		pos = uint64(boltOrder.Uint32(e[4:]))
		ksize = uint64(boltOrder.Uint32(e[8:]))
		vsize = uint64(boltOrder.Uint32(e[12:]))
	}
	start := uint64(off) + pos
	if ksize == 0 || pos < boltElem || start+ksize+vsize > uint64(len(page)) {
		return nil, nil, errors.New("points outside its page")
	}
	return page[start : start+ksize], page[start+ksize : start+ksize+vsize], nil
}
