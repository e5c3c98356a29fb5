package holds

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLowerBoundIsCloseWithFewSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const seconds = 10_000
		ages := NewAges(nil, nil)
		for token := range uint64(seconds) {
			ages.observe(token)
			time.Sleep(time.Second)
		}
		for token := range uint64(seconds + 1) {
			want := time.Duration(seconds-token) * time.Second
			if got, exact := ages.GrantAge(token); exact || got > want || got < want-want/thinning {
				t.Fatalf("a grant of age %v has %v, exact %v", want, got, exact)
			}
		}
		if n := len(ages.samples); n > 600 {
			t.Errorf("%d samples are kept", n)
		}
	})
}

func TestFormatAge(t *testing.T) {
	got := []string{FormatAge(0, true), FormatAge(0, false), FormatAge(90_999, true), FormatAge(90_999, false)}
	if want := []string{"0s", "", "1m30s", ">=1m30s"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestParsePrefixes(t *testing.T) {
	got, err := ParsePrefixes([]string{"cron/=1h", "leader/", "env=prod/=0s", "=2h"})
	want := []Prefix{{"cron/", time.Hour}, {"leader/", 0}, {"env=prod/", 0}, {"", 2 * time.Hour}}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	for text, want := range map[string]string{
		"a=soon": "duration", "a=-1h": "duration", "a,a=1h": "twice", "\xff": "UTF-8", "a/*=1h": "pattern",
		strings.Repeat("a,", maxPrefixes): "too many",
	} {
		if _, err := ParsePrefixes(strings.Split(text, ",")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", text, err, want)
		}
	}
}
