package escape

import (
	"fmt"
	"regexp"
	"strings"
)

// plainWord matches text that no shell interprets. At the start of a word, zsh expands = and fish expands %.
var plainWord = regexp.MustCompile(`^[\w@+:,./-][\w@%+=:,./-]*$`)

// outsideQuotes closes the quotes around a quote, and around a backslash, which fish interprets even inside them.
var outsideQuotes = strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`)

// ShellWord returns text as one word of a command for people to paste into a shell. The result has no hidden
// characters, so [Text] leaves it as it is. No argument can hold a NUL, and the shell drops newlines at the end of text.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	if Text(text) == text {
		return "'" + outsideQuotes.Replace(text) + "'"
	}

	var octal strings.Builder
	for _, b := range []byte(text) {
		fmt.Fprintf(&octal, `\%03o`, b)
	}
	return `"$(printf '` + octal.String() + `')"`
}
