package wire

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
)

func pageOf(holders ...Holder) []byte {
	page, _ := AppendPage(nil, holders)
	return page
}

// Every holder arrives once and in order, whatever its size. A control character takes six bytes in JSON.
func TestPagesCoverAllHolders(t *testing.T) {
	var all []Holder
	for i := range 300 {
		all = append(all, Holder{Token: uint64(i + 1), Limit: 1, Value: strings.Repeat("v", i*37%MaxValueLen)})
	}
	all = append(all, Holder{Token: math.MaxUint64, Owner: math.MaxUint64, Slot: MaxLimit, Limit: Unlimited, RemainingMS: MaxLeaseMS,
		Label: strings.Repeat("\x00", MaxLabelLen), Value: strings.Repeat("\x01", MaxValueLen)})
	var stream []byte
	for rest := all; len(rest) > 0; {
		page, n := AppendPage([]byte("before"), rest)
		var err error
		if stream, err = AppendReply(stream, &Reply{Op: OpPage, HoldersVersion: 1, Text: page[len("before"):]}); n == 0 || err != nil {
			t.Fatalf("a page of %d holders: %v", n, err)
		}
		rest = rest[n:]
	}
	var got []Holder
	r := NewReplyReader2(bytes.NewReader(stream))
	for rep := (Reply{}); r.Read(&rep) == nil; {
		holders, err := ParsePage(rep.Text)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, holders...)
	}
	if !slices.Equal(got, all) {
		t.Errorf("%d holders arrived, which differ from the %d sent", len(got), len(all))
	}
}

func TestParsePage(t *testing.T) {
	for _, text := range []string{``, `null`, `{}`, `[`, `[]x`, `[null]`, `[{}]`, `[{"token":1}]`, `[{"token":"0"}]`, `[{"token":"1","slot":-1}]`} {
		if holders, err := ParsePage([]byte(text)); !errors.Is(err, ErrMalformedReply) {
			t.Errorf("%s: %+v, %v", text, holders, err)
		}
	}
	if holders, err := ParsePage([]byte(`[{"token":"1","future":[2]}]`)); err != nil || !slices.Equal(holders, []Holder{{Token: 1}}) {
		t.Errorf("an unknown member: %+v, %v", holders, err)
	}
}

func TestDocumentPage(t *testing.T) {
	var page []map[string]any
	full := Holder{Token: 1, LeaseMS: 1, LeaseVersion: 1, NeverRenewed: true, Regrantable: true, AgeMS: 1, AgeExact: true}
	if err := json.Unmarshal(pageOf(full), &page); err != nil {
		t.Fatal(err)
	}
	types := map[string]string{"string": "string", "number": "float64", "boolean": "bool"}
	for _, row := range table(t, "Listing and watching holders") {
		name := codes(row["member"])[0]
		if got := fmt.Sprintf("%T", page[0][name]); got != types[row["type"]] {
			t.Errorf("%s is a %s, the table says %s", name, got, row["type"])
		}
		delete(page[0], name)
	}
	if len(page[0]) > 0 {
		t.Errorf("not in the table: %v", page[0])
	}
}
