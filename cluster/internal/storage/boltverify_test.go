package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/hashicorp/raft-wal/metadb"
	"go.etcd.io/bbolt"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

const (
	samplePageSize = 1024
	sampleBucket   = "b"

	// Sizes of a value, by how bbolt stores its bucket.
	inlineValue   = 8 // within the parent's page
	onePageValue  = samplePageSize / 2
	overflowValue = samplePageSize * 3 / 2
)

// boltSample is a bbolt file with one value, like raft-wal's segment list.
type boltSample struct {
	path           string
	noFreelistSync bool
}

// put opens the file and commits a value of each size. The file must pass verification after each commit.
func (s boltSample) put(sizes ...int) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("bbolt panicked: %v", cause)
		}
	}()
	options := &bbolt.Options{PageSize: samplePageSize, NoSync: true, NoFreelistSync: s.noFreelistSync}
	db, err := bbolt.Open(s.path, 0o600, options)
	if err != nil {
		return err
	}
	defer db.Close()
	for _, size := range sizes {
		err := db.Update(func(tx *bbolt.Tx) error {
			bucket, err := tx.CreateBucketIfNotExists([]byte(sampleBucket))
			if err != nil {
				return err
			}
			return bucket.Put([]byte("k"), bytes.Repeat([]byte("v"), size))
		})
		if err := errors.Join(err, verifyBolt(s.path, forWriting, sampleBucket)); err != nil {
			return err
		}
	}
	return nil
}

// flipEachBit damages the file in one bit at a time, and writes to it whenever it passes verification.
func (s boltSample) flipEachBit(t *testing.T) {
	const structure = 96 // bytes at the start of a page; the rest is the value, or unused
	content, err := os.ReadFile(s.path)
	if err != nil {
		t.Fatal(err)
	}
	for at := range bytes.TrimRight(content, "\x00") {
		if at%samplePageSize >= structure {
			continue
		}
		for bit := range 8 {
			damaged := bytes.Clone(content)
			damaged[at] ^= 1 << bit
			if err := os.WriteFile(s.path, damaged, 0o600); err != nil {
				t.Fatal(err)
			}
			if verifyBolt(s.path, forWriting, sampleBucket) != nil {
				continue
			}
			if err := s.put(onePageValue, overflowValue, inlineValue); err != nil {
				t.Fatalf("page %d, byte %d, bit %d: %v", at/samplePageSize, at%samplePageSize, bit, err)
			}
		}
	}
}

// Some damage shows only when bbolt writes, which may be days after the start. Whichever bit of a file's structure is
// flipped, the file is either refused, or bbolt can go on writing to it.
func TestEveryBitOfBoltStructure(t *testing.T) {
	t.Parallel()
	for _, noFreelistSync := range []bool{false, true} {
		for _, size := range []int{inlineValue, overflowValue} {
			t.Run(fmt.Sprintf("NoFreelistSync=%t/size=%d", noFreelistSync, size), func(t *testing.T) {
				sample := boltSample{filepath.Join(bubble.TempDir(t), "sample.db"), noFreelistSync}
				if err := sample.put(size, size); err != nil {
					t.Fatal(err)
				}
				sample.flipEachBit(t)
			})
		}
	}
}

// A freelist may span pages, and its length may not fit in the page header.
func TestLongFreelistIsAccepted(t *testing.T) {
	t.Parallel()
	sample := boltSample{path: filepath.Join(bubble.TempDir(t), "sample.db")}
	if err := sample.put(boltLongFreelist*samplePageSize, inlineValue, inlineValue); err != nil {
		t.Fatal(err)
	}
}

// Damage that only a writer would meet stops a node from starting, but Recover still saves all its locks.
func TestRecoverToleratesDamagedPageAllocation(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		file, defect string
		damage       func(content []byte, meta boltMeta)
	}{
		{filepath.Join(walName, metadb.FileName), "freelist", func(content []byte, meta boltMeta) {
			freelist := content[meta.freelist*uint64(meta.pageSize):]
			boltOrder.PutUint64(freelist[boltHeader:], meta.root)
		}},
		{filepath.Join(walName, metadb.FileName), "freelist", func(content []byte, meta boltMeta) {
			freelist := content[meta.freelist*uint64(meta.pageSize):]
			clear(freelist[:meta.pageSize])
		}},
		{boltName, "inline bucket", func(content []byte, meta boltMeta) {
			const bucketHeader = 16
			_, bucket, _ := bytes.Cut(content[meta.root*uint64(meta.pageSize):], []byte("logs"))
			boltOrder.PutUint64(bucket[bucketHeader:], meta.root)
		}},
	} {
		t.Run(c.defect, func(t *testing.T) {
			d := usedDirIn(t, LogStoreWAL)
			path := filepath.Join(d.Dir, c.file)
			content, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			meta, err := readBoltMeta(bytes.NewReader(content), int64(len(content)))
			if err != nil {
				t.Fatal(err)
			}
			c.damage(content, meta)
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}

			d.refuses(path+" is corrupt", c.defect, Remedy)
			recovered, err := Recover(d.Dir, d.Dir+".new", "")
			if err != nil || recovered.Locks != usedLocks {
				t.Fatalf("recovered %d of %d locks: %v", recovered.Locks, usedLocks, err)
			}
		})
	}
}
