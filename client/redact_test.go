package client

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var pastedSecret = "hf_SECRET-_" + strings.Repeat("a", 35)

// checkRedacted checks that err has the wanted text, and that neither it nor a cause has "SECRET-".
func checkRedacted(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
	for ; err != nil; err = errors.Unwrap(err) {
		if strings.Contains(err.Error(), "SECRET-") {
			t.Errorf("the secret is in %q", err)
		}
	}
}

func TestErrorsOmitContentsInPlaceOfAPath(t *testing.T) {
	for _, name := range []string{"SECRET_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY"} {
		for _, value := range []string{
			pastedSecret, pastedSecret + " \r\n", `"` + pastedSecret + `"`, "'" + pastedSecret + "' # prod", "/run/" + pastedSecret,
			"x\n-----BEGIN KEY-----\nSECRET-", strings.Repeat("SECRET-/", 32),
		} {
			setEnv(t, "ENDPOINTS=unused", name+"="+value)
			_, _, err := readEnv(os.Getenv, nil)
			checkRedacted(t, err, "give the path of a file")
			if !errors.Is(err, fs.ErrNotExist) || !errors.As(err, new(*fs.PathError)) {
				t.Errorf("%v is not the error of a missing file", err)
			}

			if _, _, err := readEnv(os.Getenv, []Option{WithSecret("s"), WithTLS(new(tls.Config))}); err != nil {
				t.Errorf("an option does not override %s: %v", name, err)
			}
		}
	}
}

func TestPathsThatResembleSecrets(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("d", 255))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)

	lookalike := "hf_" + strings.Repeat("a", 43)
	for _, missing := range []string{"hf_missing", lookalike + "a", lookalike + "-1", "pdf" + lookalike, "my-" + lookalike, strings.Repeat("a", 255)} {
		setEnv(t, "ENDPOINTS=unused", "SECRET_FILE="+missing)
		_, _, err := readEnv(os.Getenv, nil)
		checkRedacted(t, err, missing)
	}
	for _, existing := range []string{pastedSecret, filepath.Join(dir, "secret")} {
		if err := os.WriteFile(existing, []byte("s"), 0o600); err != nil {
			t.Fatal(err)
		}
		setEnv(t, "ENDPOINTS=unused", "SECRET_FILE="+existing)
		if _, _, err := readEnv(os.Getenv, nil); err != nil {
			t.Error(err)
		}
	}
}

func TestErrorsOmitPasswordsInEndpoints(t *testing.T) {
	for _, inside := range []string{"", ",", " ", "@", "/", ":", "://"} {
		list := "a,tcp://user:SECRET-" + inside + "SECRET-@b:1,c"
		for _, endpoints := range [][]string{{list}, strings.Split(list, ",")} {
			_, err := Open(t.Context(), endpoints)
			checkRedacted(t, err, `"...@b:1,c"`)
		}

		setEnv(t, "ENDPOINTS="+list)
		_, err := OpenFromEnv(t.Context())
		checkRedacted(t, err, `"...@b:1,c"`)
	}
}
