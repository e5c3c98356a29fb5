package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft-wal/metadb"
	"go.etcd.io/bbolt"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

const (
	samplePageSize = 1024
	sampleBucket   = "b"

	// Sizes of a value, by how bbolt stores its bucket.
	inlineValue   = 8 // within the parent's page
	leafValue     = samplePageSize / 3
	overflowValue = samplePageSize * 3 / 2
)

// A boltChange is the work of one transaction.
type boltChange func(*bbolt.Bucket) error

func sampleKey(index int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(index)) }

func putRange(first, last, size int) boltChange {
	return func(bucket *bbolt.Bucket) (err error) {
		for index := first; index <= last; index++ {
			err = errors.Join(err, bucket.Put(sampleKey(index), bytes.Repeat([]byte("v"), size)))
		}
		return err
	}
}

func deleteRange(first, last int) boltChange {
	return func(bucket *bbolt.Bucket) (err error) {
		for index := first; index <= last; index++ {
			err = errors.Join(err, bucket.Delete(sampleKey(index)))
		}
		return err
	}
}

// boltSample is a bbolt file with one bucket. raft-wal stores the freelist in its file, and raft.db has none.
type boltSample struct {
	path           string
	noFreelistSync bool
}

func newBoltSample(t *testing.T, noFreelistSync bool) boltSample {
	return boltSample{filepath.Join(bubble.TempDir(t), "sample.db"), noFreelistSync}
}

// commit opens the file and commits each change. The file must pass verification after each of them.
func (s boltSample) commit(changes ...boltChange) (err error) {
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
	for _, change := range changes {
		err := db.Update(func(tx *bbolt.Tx) error {
			bucket, err := tx.CreateBucketIfNotExists([]byte(sampleBucket))
			if err != nil {
				return err
			}
			return change(bucket)
		})
		if err := errors.Join(err, verifyBolt(s.path, forWriting, sampleBucket)); err != nil {
			return err
		}
	}
	return nil
}

// flipEachBit damages the file in one bit at a time, and commits the changes whenever it passes verification.
func (s boltSample) flipEachBit(t *testing.T, changes []boltChange) {
	const structure = 96 // bytes at the start of a page; the headers and the first key end within them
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
			if err := s.commit(changes...); err != nil {
				t.Fatalf("page %d, byte %d, bit %d: %v", at/samplePageSize, at%samplePageSize, bit, err)
			}
		}
	}
}

// Some damage shows only when bbolt writes, which may be days after the start. Whichever bit of a page's headers or
// first key is flipped, the file is either refused, or bbolt can go on writing to it.
func TestEveryBitOfBoltStructure(t *testing.T) {
	t.Parallel()
	inline := putRange(1, 1, inlineValue)
	overflow := putRange(1, 1, overflowValue)
	replace := []boltChange{putRange(1, 1, leafValue), overflow, inline}
	appendAndCompact := []boltChange{putRange(7, 8, leafValue), deleteRange(1, 1), deleteRange(2, 5)}
	for _, c := range []struct {
		name           string
		noFreelistSync bool
		before, after  []boltChange
	}{
		{"short segment list", false, []boltChange{inline, inline}, replace},
		{"long segment list", false, []boltChange{overflow, overflow}, replace},
		{"log", true, []boltChange{putRange(1, 6, leafValue)}, appendAndCompact},
	} {
		t.Run(c.name, func(t *testing.T) {
			sample := newBoltSample(t, c.noFreelistSync)
			if err := sample.commit(c.before...); err != nil {
				t.Fatal(err)
			}
			sample.flipEachBit(t, c.after)
		})
	}
}

// The first key of a branch page must match its parent too. The files above have no branch below another.
func TestLoweredKeyAboveABranchIsRefused(t *testing.T) {
	t.Parallel()
	sample := newBoltSample(t, true)
	if err := sample.commit(putRange(1, 200, leafValue)); err != nil { // three levels
		t.Fatal(err)
	}
	damageBolt(t, sample.path, func(content []byte, meta boltMeta) {
		_, bucket, _ := boltElement(content[meta.root*samplePageSize:], 0, boltLeaf)
		clear(firstBoltKey(content[boltOrder.Uint64(bucket)*samplePageSize:]))
	})
	if err := verifyBolt(sample.path, forWriting); err == nil || !strings.Contains(err.Error(), "does not begin") {
		t.Fatalf("got %v, want a page that does not begin with its key", err)
	}
}

// Verification must accept every tree that bbolt writes, while pages split and merge on three levels.
func TestIntactBoltFileIsAccepted(t *testing.T) {
	t.Parallel()
	const keys = 400
	rng := rand.New(rand.NewPCG(1, 0))
	var changes []boltChange
	for range 100 {
		first := rng.IntN(keys)
		last := first + rng.IntN(keys)
		changes = append(changes, putRange(first, last, rng.IntN(overflowValue)))
		changes = append(changes, deleteRange(0, rng.IntN(keys)), deleteRange(last-rng.IntN(last-first+1), 2*keys))
	}
	for _, noFreelistSync := range []bool{false, true} {
		if err := newBoltSample(t, noFreelistSync).commit(changes...); err != nil {
			t.Fatal(err)
		}
	}
}

// A freelist may span pages, and its length may not fit in the page header. It is verified to its end.
func TestLongFreelist(t *testing.T) {
	t.Parallel()
	sample := newBoltSample(t, false)
	if err := sample.commit(putRange(1, 1, boltLongFreelist*samplePageSize), deleteRange(1, 1)); err != nil {
		t.Fatal(err)
	}
	damageBolt(t, sample.path, func(content []byte, meta boltMeta) {
		elements := content[meta.freelist*samplePageSize+boltHeaderLen:]
		count := boltOrder.Uint64(elements)
		boltOrder.PutUint64(elements[count*boltPageIDLen:], meta.root)
	})
	if err := verifyBolt(sample.path, forWriting); err == nil || !strings.Contains(err.Error(), "used twice") {
		t.Fatalf("got %v, want a page that is used twice", err)
	}
}

func damageBolt(t *testing.T, path string, damage func(content []byte, meta boltMeta)) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	meta, err := readBoltMeta(bytes.NewReader(content), int64(len(content)))
	if err != nil {
		t.Fatal(err)
	}
	damage(content, meta)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Damage that only a writer would meet stops a node from starting, but Recover still saves all its locks.
func TestRecoverToleratesDamageThatAffectsOnlyWrites(t *testing.T) {
	t.Parallel()
	const bucketHeader = 16 // root:8 sequence:8
	page := func(content []byte, meta boltMeta, id uint64) []byte {
		return content[id*uint64(meta.pageSize):][:meta.pageSize]
	}
	logBucket := func(content []byte, meta boltMeta) []byte {
		_, bucket, _ := bytes.Cut(page(content, meta, meta.root), []byte("logs"))
		return bucket
	}
	segmentList := filepath.Join(walName, metadb.FileName)
	for _, c := range []struct {
		defect, logStore, file string
		damage                 func(content []byte, meta boltMeta)
	}{
		{"used twice", LogStoreWAL, segmentList, func(content []byte, meta boltMeta) {
			boltOrder.PutUint64(page(content, meta, meta.freelist)[boltHeaderLen:], meta.root)
		}},
		{"page ID 0", LogStoreWAL, segmentList, func(content []byte, meta boltMeta) {
			clear(page(content, meta, meta.freelist))
		}},
		{"inline bucket", LogStoreWAL, boltName, func(content []byte, meta boltMeta) {
			boltOrder.PutUint64(logBucket(content, meta)[bucketHeader:], meta.root)
		}},
		{"does not begin with the key", LogStoreBolt, boltName, func(content []byte, meta boltMeta) {
			branch := page(content, meta, boltOrder.Uint64(logBucket(content, meta)))
			clear(firstBoltKey(branch))
		}},
	} {
		t.Run(c.defect, func(t *testing.T) {
			d := usedDirIn(t, c.logStore)
			path := filepath.Join(d.Dir, c.file)
			damageBolt(t, path, c.damage)
			d.refuses(path+" is corrupt", c.defect, Remedy)
			recovered, err := Recover(d.Dir, d.Dir+".new", "", func(Recovered) time.Duration { return 0 })
			if err != nil || recovered.Locks != usedLocks {
				t.Fatalf("recovered %d of %d locks: %v", recovered.Locks, usedLocks, err)
			}
		})
	}
}
