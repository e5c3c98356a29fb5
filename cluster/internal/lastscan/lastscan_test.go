package lastscan

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestEachScanIsKeptForItsOwnLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache Cache[string]
		cache.Store(new("first"))
		time.Sleep(Life / 2)
		cache.Store(new("second"))

		time.Sleep(Life - time.Nanosecond)
		if scan := cache.Load(); scan == nil || *scan != "second" {
			t.Fatalf("just before its end, the second scan is %v", scan)
		}

		time.Sleep(time.Nanosecond)
		synctest.Wait()
		if cache.scan != nil {
			t.Error("an expired scan stays in memory until it is read")
		}
	})
}
