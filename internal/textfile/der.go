package textfile

import (
	"encoding/hex"
	"regexp"
)

// derSequence matches the tag and the length of an ASN.1 sequence, in hexadecimal.
const derSequence = `30([0-7].|81..|82....)`

var (
	// A certificate's inner sequence starts with its version or, in version 1, with its serial number.
	derCertificate = regexp.MustCompile(`^` + derSequence + derSequence + `(a003|02)`)
	// A key in PKCS #1, PKCS #8 or SEC 1 starts with the version 0 or 1.
	derKey = regexp.MustCompile(`^` + derSequence + `02010[01]`)
)

// diagnoseDER says how to convert a certificate or a private key in DER, or returns "" for anything else.
func diagnoseDER(data []byte) string {
	start := hex.EncodeToString(data[:min(len(data), 16)])
	switch {
	case derCertificate.MatchString(start):
		return `the file is a certificate in DER format; make a PEM copy with "openssl x509 -inform DER -in FILE -out COPY"`
	case derKey.MatchString(start):
		return `the file is a private key in DER format; make a PEM copy with "openssl pkey -inform DER -in FILE -out COPY"`
	}
	return ""
}
