package admin

import (
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
)

func (*fakeNode) Advisories() []advisory.Advisory { return nil }
func (*fakeNode) Disk() advisory.Disk             { return advisory.Disk{Inodes: new(int64(5))} }

// Package advisory cannot import package storage.
func TestAdvisoriesKnowTheSegmentSize(t *testing.T) {
	if advisory.SegmentBytes != storage.SegmentSize {
		t.Errorf("advisory.SegmentBytes must be %d", storage.SegmentSize)
	}
}
