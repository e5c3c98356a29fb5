package backup

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"testing"
)

func FuzzRead(f *testing.F) {
	good := write(f, 2)
	f.Add(good)
	f.Add(good[:100]) // within the first header
	f.Add(good[:len(good)/2])
	f.Add(write(f, 0))
	f.Add([]byte{})
	f.Fuzz(checkRead)
}

// The checksums stop nearly all of FuzzRead's changes, so this target gives any manifest the right one.
func FuzzManifest(f *testing.F) {
	in := tar.NewReader(bytes.NewReader(write(f, 2)))
	good, manifestErr := readMember(in, manifestName, maxManifestLen)
	snapshot, tableErr := readMember(in, tableName, maxTableLen)
	if err := errors.Join(manifestErr, tableErr); err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add(bytes.Replace(good, []byte(`"locks": 2`), []byte(`"locks": 3`), 1))
	f.Add([]byte(`{"format": 2, "origin": {}}`))

	f.Fuzz(func(t *testing.T, manifest []byte) {
		var archive bytes.Buffer
		out := tar.NewWriter(&archive)
		add := func(name string, content []byte) {
			headerErr := out.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))})
			_, contentErr := out.Write(content)
			if err := errors.Join(headerErr, contentErr, out.Flush()); err != nil {
				t.Fatal(err)
			}
		}

		manifestSum := sha256.Sum256(manifest)
		tableSum := sha256.New()
		tableSum.Write(snapshot)
		add(manifestName, manifest)
		add(tableName, snapshot)
		add(sumsName, formatSums(manifestSum[:], tableSum))
		checkRead(t, archive.Bytes())
	})
}

// checkRead checks that Read either classifies its error, or returns the table that the manifest promises.
func checkRead(t *testing.T, archive []byte) {
	m, table, err := Read(bytes.NewReader(archive))
	if errors.Is(err, ErrDamaged) || errors.Is(err, ErrVersion) {
		return
	}
	if err != nil {
		t.Fatalf("unclassified error: %v", err)
	}
	if m.Locks != table.Len() || m.LastToken != table.LastToken() {
		t.Errorf("%+v, but the table has %d locks up to token %d", m, table.Len(), table.LastToken())
	}
}
