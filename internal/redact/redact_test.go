package redact

import (
	"errors"
	"strings"
	"testing"
)

func TestAddressErrorDoesNotBlameALaterAddress(t *testing.T) {
	for list, want := range map[string]string{
		"u:PASSWORD@a":            `"...@a" is not a valid address`,
		"a:x,http://u:PASSWORD@b": `"...@b" is not a valid list of addresses`,
		"u:PASSWORD,x@a":          `"...@a" is not a valid list of addresses`,
	} {
		got := AddressError(errors.New(list), NoPassword, strings.Split(list, ",")...).Error()
		if !strings.HasPrefix(got, want) || strings.Contains(got, "PASSWORD") {
			t.Errorf("%s: got %s, want %s", list, got, want)
		}
	}
}
