// Package redact keeps secrets out of messages when a user has put one in place of a path, or into an address. It
// only words errors: a value that works is never refused. The Python, TypeScript and Java clients have the same rules.
package redact

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"regexp"
	"strings"
)

// maxQuotedPath is the length in bytes above which a value is more likely a key in base64 than a path.
const maxQuotedPath = 255

// secretOrPEM matches any text with a PEM block, or with a result of secure.NewSecret, as in the quotes that
// "docker --env-file" keeps. A part of a longer name does not count, or ordinary paths would match.
var secretOrPEM = regexp.MustCompile(`(^|[^\w-])hf_[\w-]{43}($|[^\w-])|-----BEGIN`)

// CheckPaths returns an error without the value if one of the values may be a secret and names no file. Call it before
// the files are first read, and before their paths are made absolute. Later errors may then quote the paths.
func CheckPaths(values ...string) error {
	for _, value := range values {
		mayBeSecret := len(value) > maxQuotedPath || secretOrPEM.MatchString(value)
		if !mayBeSecret {
			continue
		}

		// Opening the file would disturb the writer of a named pipe.
		if _, err := os.Stat(value); err != nil {
			cause := &fs.PathError{Op: "open", Path: "(name omitted, because it may be a secret)", Err: errors.Unwrap(err)}
			return fmt.Errorf("%w; give the path of a file, not its contents", cause)
		}
	}
	return nil
}

// NoPassword is the remedy for AddressError wherever an address cannot have credentials.
const NoPassword = "use host:port, without a user name or password"

// AddressError returns err, unless the addresses contain "@". It then returns an error that quotes them only from the
// last "@", and does not wrap err, which may quote any part of a password.
//
// For a list, pass the invalid item and all that follow it: a comma or space in a password splits its address.
func AddressError(err error, remedy string, addresses ...string) error {
	list := strings.Join(addresses, ",")
	at := strings.LastIndexByte(list, '@')
	if err == nil || at < 0 {
		return err
	}

	kind := "address"
	if len(addresses) > 1 { // the quoted part may be valid, as a proxy's URL after a mistyped address
		kind = "list of addresses"
	}
	return fmt.Errorf("%q is not a valid %s (its start is omitted, because it may have a password); %s", "..."+list[at:], kind, remedy)
}

// URL returns a valid address with "xxxxx" in place of its password, or unchanged if it has none.
func URL(address string) string {
	u, err := url.Parse(address)
	if err != nil { // host:port need not be a URL
		return address
	}
	if _, hasPassword := u.User.Password(); !hasPassword {
		return address
	}
	return u.Redacted()
}
