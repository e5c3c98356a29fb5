package admin

import (
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
)

// Package advisory cannot import package storage.
func TestAdvisoriesKnowTheSegmentSize(t *testing.T) {
	if advisory.SegmentBytes != storage.SegmentSize {
		t.Errorf("advisory.SegmentBytes must be %d", storage.SegmentSize)
	}
}
