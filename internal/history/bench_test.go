package history

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// BenchmarkApply measures an acquire and its release in the state machine, with and without the history.
func BenchmarkApply(b *testing.B) {
	for _, recorded := range []bool{false, true} {
		b.Run(fmt.Sprint("history=", recorded), func(b *testing.B) {
			table := seeded.NewTable()
			var rec *Recorder
			if recorded {
				rec = Open(Config{Dir: b.TempDir(), MaxBytes: 256 << 20, Logger: slog.Default(), ClusterID: table.ClusterID}, table)
				defer rec.Close(b.Context())
			}
			var data []byte
			var index uint64
			apply := func(ops ...fsm.Op) []fsm.Outcome {
				data, _ = fsm.AppendEntry(data[:0], &fsm.Entry{Epoch: 1, Ops: ops})
				if index++; rec == nil {
					return table.Apply(index, data).Outcomes
				}
				return rec.Apply(Entry{index, time.Now(), true}, func() fsm.Result { return table.Apply(index, data) }).Outcomes
			}
			apply(fsm.Op{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{TokenFloor: 1 << 48}})
			grants, releases := make([]fsm.Op, 64), make([]fsm.Op, 64)
			for i := range grants {
				grants[i] = grant(fmt.Sprint("bench/key/", i))
			}
			b.ReportAllocs()
			b.ResetTimer()
			for range b.N/len(grants) + 1 {
				for i, o := range apply(grants...) {
					releases[i] = end(fsm.KindRelease, grants[i].Key, o.Token)
				}
				apply(releases...)
			}
		})
	}
}

// BenchmarkQuery measures searches that find nothing in 96 MiB of short locks, the default share.
func BenchmarkQuery(b *testing.B) {
	table := seeded.NewTable()
	rec := Open(Config{Dir: b.TempDir(), MaxBytes: 256 << 20, Logger: slog.Default(), ClusterID: table.ClusterID}, table)
	rec.Close(b.Context())
	w := writer{Recorder: rec}
	var rows rowWriter
	for index := range uint64(96 << 20 / blockBytes) {
		next := block{after: index, through: index + 1}
		for i := 0; len(rows.buf) < blockBytes; i++ {
			e := fsm.Ending{Grant: fsm.Grant{Key: fmt.Sprint("bench/key/", i), Token: 1 << 48}}
			rows.add(&ending{e, []byte(e.Key), 1})
		}
		rows.moveTo(&next, next.through, 0)
		check(b, w.write(shortStream, &next))
		rec.streams[shortStream].open = block{after: next.through, through: next.through}
	}
	for name, q := range map[string]Query{"key": {Key: "nightly"}, "invisible": {Visible: func(string) bool { return false }}} {
		b.Run(name, func(b *testing.B) {
			for q.Limit = 100; b.Loop(); {
				_, err := rec.Query(b.Context(), q)
				check(b, err)
			}
		})
	}
}
