// Package redact keeps secrets out of messages when a user has put one in place of a path, or into an address. It
// refuses no value that works. The Python, TypeScript and Java clients have the same rules.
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

// secret matches any text with a result of secure.NewSecret, as in the quotes that "docker --env-file" keeps. A part of
// a longer name does not count, or ordinary paths would match.
const secret = `(?:^|[^\w-])(hf_)[\w-]{43}(?:$|[^\w-])`

// option matches the start of a query, of a fragment, or of an option as in the connection strings of other products.
const option = `([?#]|[;&][\w.-]+=|(?i:password|pwd|secret|token)(?:=|%3[Dd]))`

var (
	secretOrPEM = regexp.MustCompile(secret + `|-----BEGIN`)
	optionStart = regexp.MustCompile(option)
	// secretStart captures the text of an address after which a secret may follow, even a mistyped one.
	secretStart = regexp.MustCompile(option + `|(hf_)[\w-]{20}`)
)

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
const NoPassword = "use host:port, without credentials or options"

// AddressError returns err, unless a part of the addresses may be a secret: what precedes the last "@", or what follows
// secretStart. It then returns an error that quotes only the rest, and does not wrap err, which may quote any part.
//
// For a list, pass the invalid item and all that follow it: a comma or space in a password splits its address.
func AddressError(err error, remedy string, addresses ...string) error {
	list := strings.Join(addresses, ",")
	if err == nil || withoutSecrets(list) == list {
		return err
	}

	kind := "address"
	if len(addresses) > 1 { // the quoted part may be valid, as a proxy's URL after a mistyped address
		kind = "list of addresses"
	}
	return fmt.Errorf("%q is not a valid %s (a part is omitted, because it may be a secret); %s", withoutSecrets(list), kind, remedy)
}

// withoutSecrets returns the addresses with "..." in place of each part that may be a secret.
func withoutSecrets(list string) string {
	if at := strings.LastIndexByte(list, '@'); at >= 0 {
		if optionStart.MatchString(list[:at]) {
			return "..." // the "@" may end a password, or be a part of the option's value
		}
		list = "..." + list[at:]
	}

	if match := secretStart.FindStringSubmatchIndex(list); match != nil {
		end := max(match[3], match[5]) // only one of the two groups has matched
		list = list[:end] + "..."
	}
	return list
}

// IsSecret reports whether a host name is really a secret. A lookup would send it to a DNS server, and then quote it.
func IsSecret(host string) bool { return secretOrPEM.MatchString(host) }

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
