package textfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func read(t *testing.T, content string) ([]byte, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return Read(path)
}

func TestRead(t *testing.T) {
	for content, want := range map[string]string{
		"":                              "",
		"\ufeff":                        "",
		"\xff\xfe":                      "",
		"é\n":                           "é\n",
		"\ufeffa\r\nb\rc":               "a\nb\nc",
		"\ufeffa\n\ufeffb\n":            "a\nb\n",
		"\xff\xfe\xe9\x00\r\x00\n\x00":  "é\n",
		"\xfe\xff\x00a\xd8\x3d\xdd\x12": "a\U0001F512",
		"caf\xe9 in Latin-1\r":          "caf\xe9 in Latin-1\r",
		"\x30\x82\x01\x00 DER\r":        "\x30\x82\x01\x00 DER\r",
	} {
		if got, err := read(t, content); err != nil || got == nil || string(got) != want {
			t.Errorf("%q: %q, %v; want %q", content, got, err, want)
		}
	}
}

func TestReadRejects(t *testing.T) {
	for name, c := range map[string]struct{ content, want string }{
		"odd length":              {"\xff\xfea\x00b", "truncated"},
		"lone surrogate":          {"\xff\xfea\x00\x3d\xd8", "truncated"},
		"UTF-32":                  {"\xff\xfe\x00\x00a\x00\x00\x00", "save it as UTF-8"},
		"UTF-16LE without a mark": {"a\x00b\x00", "save it as UTF-8"},
		"UTF-16BE without a mark": {"\x00a\x00b", "save it as UTF-8"},
		"UTF-16LE beyond ASCII":   {"a\x00\xe9\x00", "save it as UTF-8"},
		"UTF-16BE beyond ASCII":   {"\x00\xe9\x00a", "save it as UTF-8"},
		"UTF-16 like DER":         {"0\x00\xe9\x00", "save it as UTF-8"},
		"too large":               {strings.Repeat("x", MaxBytes+1), "larger than"},
	} {
		if _, err := read(t, c.content); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want an error with %q", name, err, c.want)
		}
	}
}

func TestDiagnose(t *testing.T) {
	for text, want := range map[string]string{
		"a: é\t# \u00a0\n\t\n":                 "",
		"\n":                                   "the file is empty",
		"a\n# caf\xe9\n":                       "line 2 is binary",
		"0: a\n":                               "",
		"\x30\x82\x01\x0a\x30\x81\xb1\xa0\x03": "the file is not PEM text",
		"\x30\x2e\x02\x01\x00":                 "the file is not PEM text",
		"a\nb\nc\x00":                          "line 3 is binary",
		"```yaml\na: b\n```":                   "line 1 is a Markdown",
		"a:\n \tb: c":                          "line 2 is indented with a tab",
		"a:\u00a0b":                            "line 1 contains a no-break",
		"  -----BEGIN CERTIFICATE-----":        "line 1 is indented; a PEM",
	} {
		if got := Diagnose([]byte(text)); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}
