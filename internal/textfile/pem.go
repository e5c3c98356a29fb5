package textfile

import (
	"encoding/asn1"
	"encoding/pem"
	"strings"
)

const pemBegin = "-----BEGIN"

// HasDamagedPEM reports whether text is cut off inside a PEM block, or has a malformed certificate block.
// The standard library skips both without an error.
func HasDamagedPEM(text []byte) bool {
	begun := strings.Count("\n"+string(text), "\n"+pemBegin+" CERTIFICATE-----")
	return endsInsidePEM(text) || wholeCertificates(text) < begun
}

func endsInsidePEM(text []byte) bool {
	inside := false
	for line := range strings.Lines(string(text)) {
		cutInBeginLine := strings.HasPrefix(pemBegin, line) // only the last line can lack a newline
		switch {
		case strings.HasPrefix(line, pemBegin) || cutInBeginLine:
			inside = true
		case strings.HasPrefix(line, "-----END") && strings.HasSuffix(strings.TrimSpace(line), "-----"):
			inside = false
		}
	}
	return inside
}

// wholeCertificates counts the certificates that are as long as their DER header says. It does not parse them, because
// an intact bundle can have some that Go rejects, such as those with a negative serial number.
func wholeCertificates(text []byte) int {
	count := 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		var value asn1.RawValue
		excess, err := asn1.Unmarshal(block.Bytes, &value)
		whole := err == nil && value.Tag == asn1.TagSequence && len(excess) == 0
		if block.Type == "CERTIFICATE" && whole {
			count++
		}
	}
	return count
}
