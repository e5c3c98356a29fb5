// Package textfile reads the small text files that users edit: configuration, access rules, secrets and
// PEM. Editors and shells on Windows save them with a byte-order mark, with CRLF or in UTF-16; this
// package converts all of those to UTF-8 with LF.
package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// MaxBytes bounds the size of a file: a wrong path must not fill memory.
const MaxBytes = 1 << 20

const byteOrderMark = "\ufeff"

// asn1Sequence is the first byte of every certificate and key in a binary format, such as DER or PKCS #12.
const asn1Sequence = 0x30

// Read returns the text of a file as UTF-8 with LF line endings and without byte-order marks. UTF-16 needs
// its mark. Other content that is not valid UTF-8 is returned unchanged, so that [Diagnose] can describe it. The text
// of an empty file is empty but not nil.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, MaxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(data) > MaxBytes {
		return nil, fmt.Errorf("%s is larger than %d bytes; check the path", path, MaxBytes)
	}
	if order := utf16Order(data); order != nil {
		if data, err = fromUTF16(data, order); err != nil {
			return nil, fmt.Errorf("%s: %w; save it as UTF-8", path, err)
		}
	}
	if bytes.IndexByte(data, 0) >= 0 && !isDER(data) {
		return nil, fmt.Errorf("%s has zero bytes, as UTF-16 does; save it as UTF-8", path)
	}
	if !utf8.Valid(data) {
		return data, nil
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	text := make([]byte, 0, len(data))
	for line := range bytes.Lines(data) { // a bundle of concatenated files has a mark for each
		text = append(text, bytes.TrimLeft(line, byteOrderMark)...)
	}
	return text, nil
}

// isDER reports whether data looks like a certificate or key in a binary format, whose remedy is not to save it as UTF-8.
// The second byte is a length. It is zero in UTF-16 text that begins with the digit 0.
func isDER(data []byte) bool {
	return len(data) >= 2 && data[0] == asn1Sequence && data[1] != 0 && isBinary(string(data))
}

// utf16Order returns the byte order that a leading byte-order mark of UTF-16 states, or nil if there is none.
func utf16Order(data []byte) binary.ByteOrder {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(data) >= 2 && order.Uint16(data) == 0xfeff {
			return order
		}
	}
	return nil
}

func fromUTF16(data []byte, order binary.ByteOrder) ([]byte, error) {
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	text := []byte(string(utf16.Decode(units)))
	if len(data)%2 != 0 || bytes.ContainsAny(text, "\x00\ufffd") {
		return nil, errors.New("the file begins as UTF-16 but is truncated or continues in another encoding")
	}
	return text, nil
}

// Diagnose describes the first problem in text that saving or pasting it may have caused, or returns "" if
// there is none. It explains a YAML or PEM parser's error and never quotes the text, which may be secret.
func Diagnose(text []byte) string {
	if isBlank(text) {
		return "the file is empty"
	}
	if isDER(text) {
		return `the file is not PEM text; if it is DER, convert it with "openssl x509 -inform DER -in FILE -out COPY" (for a key, "openssl pkey")`
	}
	for i, line := range strings.Split(string(text), "\n") {
		if problem := diagnoseLine(line); problem != "" {
			return fmt.Sprintf("line %d %s", i+1, problem)
		}
	}
	return ""
}

// Explain adds to a parser's error any problem with the format of the files that it was given.
func Explain(err error, paths []string, files [][]byte) error {
	if err == nil {
		return nil
	}
	for i, text := range files {
		problem := Diagnose(text)
		if isBlank(text) {
			problem = "the file " + DescribeEmpty(paths[i])
		}
		if problem != "" && paths[i] != "" {
			return fmt.Errorf("%w (%s: %s)", err, paths[i], problem)
		}
	}
	return err
}

func isBlank(text []byte) bool { return len(bytes.TrimSpace(text)) == 0 }

func isBinary(text string) bool { return !utf8.ValidString(text) || strings.Contains(text, "\x00") }

// DescribeEmpty completes a sentence about a file of credentials that had no text. A pipe, such as that of <(...), has
// its text only at the first read.
func DescribeEmpty(path string) string {
	info, err := os.Stat(path)
	if err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		return "is a pipe, and has no more data; use a regular file, because holdfast reads its credentials again"
	}
	return "is empty"
}

func diagnoseLine(line string) string {
	content, _, _ := strings.Cut(line, "#")
	unindented := strings.TrimLeft(content, " \t")
	indent := strings.TrimSuffix(content, unindented)
	switch {
	case isBinary(line):
		return "is binary or in an unsupported encoding; save the file as UTF-8 text"
	case strings.HasPrefix(unindented, "```"):
		return "is a Markdown code fence; remove it"
	case indent != "" && strings.HasPrefix(unindented, "-----BEGIN"):
		return "is indented; a PEM block must start in the first column"
	case strings.HasPrefix(line, "-----BEGIN ENCRYPTED "), strings.HasPrefix(line, "Proc-Type: 4,ENCRYPTED"):
		return `says that the key is encrypted, which is not supported; make a decrypted copy with "openssl pkey -in KEY -out COPY"`
	case strings.Contains(indent, "\t") && unindented != "":
		return "is indented with a tab; use spaces"
	case strings.Contains(content, "\u00a0"):
		return "contains a no-break space; replace it with a plain space"
	}
	return ""
}
