package settings

import (
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/spf13/pflag"
)

func TestDurationForms(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"30": 30 * time.Second, "030": 30 * time.Second, "0": 0, "-0s": 0, "1.5": 1500 * time.Millisecond, ".25": 250 * time.Millisecond,
		" 30S ": 30 * time.Second, "+1m30s": 90 * time.Second, "1 min 30 sec": 90 * time.Second, "5µs": 5 * time.Microsecond,
		"365d": 365 * 24 * time.Hour, "1.5 Days": 36 * time.Hour,
	} {
		var flag, env, file sample
		errs := []error{
			flag.load(t, []string{"--wait-time", text}, nil, ""),
			env.load(t, nil, []string{"HOLDFAST_WAIT_TIME=" + text}, ""),
			file.load(t, nil, nil, "wait-time: "+text),
		}
		for i, s := range []sample{flag, env, file} {
			if errs[i] != nil || s.wait != want {
				t.Errorf("%q from source %d: %v, %v; want %v", text, i, s.wait, errs[i], want)
			}
		}
	}
	for text, want := range map[string]string{
		"": "not a duration", "1m30": "not a duration", "1:30": "not a duration", "NaN": "not a duration", "1e3": "unknown unit",
		"1,5s": "decimals or thousands", "1M": "minutes or months", "-5": "negative",
		"99999999999": "too long", "200000d": "too long", "100000d100000d": "too long",
	} {
		if d, err := duration.Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v; want an error with %q", text, d, err, want)
		}
	}
}

func TestTimeForms(t *testing.T) {
	want := time.Date(2026, 1, 31, 3, 15, 0, 0, time.UTC)
	for _, text := range []string{
		"2026-01-31T03:15:00Z", " 2026-01-31t03:15:00z\r\n", "2026-01-31T04:15:00+01:00", "2026-01-30 22:15:00 -0500",
		"2026-01-31T03:15:00.000Z", "2026-01-31T03:15:00,000000000+00:00", "2026-01-31 03:15 UTC", "2026-01-31T05:15+02",
	} {
		if got, err := parseTime(text); err != nil || !got.Equal(want) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{
		"2026-01-31T03:15:00", "2026-01-31", "03:15Z", "10m", "1769829300", "2026-01-31 03:15 CST", "2026-01-31 03:15 UTC+2",
		"2026-02-30T03:15:00Z",
	} {
		if got, err := parseTime(text); err == nil {
			t.Errorf("%q is read as %v", text, got)
		}
	}
}

func TestWholeSecondsRoundsUp(t *testing.T) {
	for text, want := range map[string]time.Duration{"0": 0, "1ms": 1, "1": 1, "1.5s": 2, "2000ms": 2, "254.001": 255} {
		var lease time.Duration
		table, flags := NewLocal(), pflag.NewFlagSet("test", pflag.ContinueOnError)
		table.WholeSeconds(&lease, "lease", "")
		table.Bind(flags)
		if err := flags.Parse([]string{"--lease", text}); err != nil || lease != want*time.Second {
			t.Errorf("%q: %v, %v; want %ds", text, lease, err, want)
		}
	}
}

func TestWordsIgnoreCase(t *testing.T) {
	var s sample
	if err := s.load(t, nil, []string{"HOLDFAST_LEVEL=WARN", "HOLDFAST_MAX_THINGS=9 "}, "on: Yes"); err != nil || s.level != "warn" || !s.on || s.count != 9 {
		t.Errorf("%v, %+v", err, s)
	}
}

func TestExpandPath(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(t.TempDir())
	check := func(cases map[string]string) {
		t.Helper()
		for path, want := range cases {
			got, err := ExpandPath(path)
			if cause, bad := strings.CutPrefix(want, "error: "); bad && (err == nil || !strings.Contains(err.Error(), cause)) || !bad && got != want {
				t.Errorf("%q: %q, %v; want %q", path, got, err, want)
			}
		}
	}
	check(map[string]string{
		"~": home, "~/": home + "/", "~/a/b": home + "/a/b", "a/~/b": "a/~/b", "./~": "./~", "-": "-",
		"~backup.tar": "./~backup.tar", "~no-such-user/data": "error: unknown user",
	})
	if me, err := user.Current(); err == nil {
		check(map[string]string{"~" + me.Username + "/x": filepath.Join(me.HomeDir, "x")})
	}
	for _, dir := range []string{"~/old", "~/both", home + "/both"} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	check(map[string]string{"~/old": "./~/old", "~/new": home + "/new", "~/both": "error: ambiguous"})
}
