package jobindex

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"io"
	"os"
	"reflect"
	"slices"
	"testing"
)

// releasedRecords was written by release 0.20. It has ranks, an ended marker, evictions and a tombstone.
const releasedRecords = "testdata/e009750-jobs.v1"

func readFile(t testing.TB, name string) []byte {
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func unzip(t testing.TB, data []byte) []byte {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// fieldsOf returns the JSON of encoded records without their types, so that a lost or renamed field shows.
func fieldsOf(t *testing.T, data []byte) (fields map[string]any) {
	if err := json.Unmarshal(unzip(t, data), &fields); err != nil {
		t.Fatal(err)
	}
	keyOf := func(job any) string { return job.(map[string]any)["key"].(string) }
	slices.SortFunc(fields["jobs"].([]any), func(a, b any) int { return cmp.Compare(keyOf(a), keyOf(b)) })
	return fields
}

func TestReleasedRecordsOpenWhole(t *testing.T) {
	data := readFile(t, releasedRecords)
	records, err := DecodeRecords(data)
	if err != nil {
		t.Fatal(err)
	}

	saved := records.Index().Records()
	saved.Cluster = records.Cluster
	if got, want := fieldsOf(t, saved.Encode()), fieldsOf(t, data); !reflect.DeepEqual(got, want) {
		delete(got, "unrecorded")
		t.Errorf("the records are saved as %v", got)
	}
}

// The input is the JSON, because the fuzzer would not get past the checksum of gzip.
func FuzzRecords(f *testing.F) {
	released := unzip(f, readFile(f, releasedRecords))
	f.Add(bytes.ReplaceAll(released, []byte("0,0,0,0,"), nil)) // without most of the cells, which would absorb the mutations
	f.Add([]byte(`{"jobs":[{"key":"a","run":{"token":"0"}},{"key":"a","scheduled":true},null],"forgotten":{"a":{},"":{"index":1}}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var data bytes.Buffer
		w := gzip.NewWriter(&data)
		_, _ = w.Write(text)
		_ = w.Close()
		records, err := DecodeRecords(data.Bytes())
		if err != nil {
			return
		}

		x := records.Index()
		x.Merge(records)
		listed := listAll(x, "", hour).Jobs
		if !slices.IsSortedFunc(listed, func(a, b Job) int { return cmp.Compare(a.Key, b.Key) }) {
			t.Errorf("the jobs are out of order: %+v", listed)
		}
		if _, err := DecodeRecords(x.Records().Encode()); err != nil {
			t.Errorf("the index cannot be saved: %v", err)
		}

		for _, j := range listed {
			x.Started(j.Key, "app", 7)
			x.Ended(Ending{Key: j.Key, Token: 7, Limit: 1})
			x.Forget(j.Key, hour)
		}
		if left := listAll(x, "", hour).Jobs; len(left) > 0 {
			t.Errorf("forgotten jobs are listed: %+v", left)
		}
	})
}
