package cli

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/history"
)

// A word that is not a flag or a flag's value is a key. A slip such as "--at-least 10 min" would therefore change the
// flag's meaning in silence, and lock or look up the key "min". This file finds such words. It never judges a key that
// follows "--" or is given with --key.

// keyRun is a sequence of keys with no flag between them.
type keyRun struct {
	flag  *pflag.Flag // the flag before the first word, or nil
	value string      // that flag's value; empty for a boolean flag without "="
	words []string
}

// splitRuns returns the keys among the arguments before "--", in command-line order, and their runs. The flag parser
// must have accepted the arguments.
func splitRuns(flags *pflag.FlagSet, args []string) (keys []string, runs []keyRun) {
	var run keyRun
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		flag, value, takesNext := LookUpFlag(flags, args[i])
		if flag == nil {
			keys = append(keys, args[i])
			run.words = append(run.words, args[i])
			continue
		}
		if takesNext {
			i++
			value = args[i]
		}
		if flag.Name == KeyFlag {
			keys = append(keys, value)
		}
		runs = append(runs, run)
		run = keyRun{flag: flag, value: value}
	}
	return keys, append(runs, run)
}

// ListKeys returns the keys of "holdfast lock" in command-line order. It refuses a slip among several keys.
func ListKeys(flags *pflag.FlagSet, args []string) ([]string, error) {
	keys, runs := splitRuns(flags, args)
	word, problem := findSlip(flags, keys, runs)
	if problem != "" && len(keys) > 1 {
		return nil, exit.Usagef("%q would be locked as a key, but %s; for a key, write --key %s", word, problem, escape.ShellWord(word))
	}
	return keys, nil
}

// checkingSlips extends the validator of a command that takes a key. If the arguments are invalid, the error names the
// slip. Otherwise it only warns, because a script may really mean the key "d" in "--wait 5 d".
func checkingSlips(env *Env, validate cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		invalid := validate(cmd, args)
		_, words, err := cmd.Root().Find(env.Args) // the parser does not keep the order of keys and flags
		if err != nil {
			return err
		}
		keys, runs := splitRuns(cmd.Flags(), words)
		word, problem := findSlip(cmd.Flags(), keys, runs)
		takesSeveral := cmd.Flags().Lookup(KeyFlag) != nil
		if problem == "" {
			return invalid
		}
		if takesSeveral && len(keys) > 1 {
			return invalid // ListKeys refuses the slip
		}
		literally := "end the command with -- " + escape.ShellWord(word)
		if takesSeveral {
			literally = "write --key " + escape.ShellWord(word)
		} else if len(args) > 1 {
			literally = `put it after the flags and "--"`
		}
		if invalid != nil {
			return exit.Usagef("%q %s; for a key, %s", word, problem, literally)
		}
		if word == args[0] {
			env.Warnf("warning: %q is taken as the key, but %s; for a key, %s", word, problem, literally)
		}
		return nil
	}
}

// findSlip returns the first word that is unlikely to be a key, and the reason with its remedy, or "".
func findSlip(flags *pflag.FlagSet, keys []string, runs []keyRun) (word, problem string) {
	for _, r := range runs {
		for i, word := range r.words {
			if remedy := mistypedFlag(flags, word, r.words[i+1:]); remedy != "" {
				return word, "reads as a mistyped flag; " + remedy
			}
		}
		if r.flag == nil || len(r.words) == 0 {
			continue
		}
		if meant := r.wholeFlag(keys); meant != "" {
			return r.words[0], fmt.Sprintf("reads as part of the value of --%s; for the value, write %s", r.flag.Name, meant)
		}
	}
	return "", ""
}

var (
	numeral = regexp.MustCompile(`^[.,]?\d[\d.,/]*$`)
	digits  = regexp.MustCompile(`\d+`)
	// otherUnit matches the units of time that people write and duration.Parse does not accept.
	otherUnit = regexp.MustCompile(`(?i)^(m|mn|millis|(micro|nano)(s|secs?|seconds?)|se[ck][ou]nd(e|en|es)|minut(s|en|os|i)?|` +
		`wks?|weeks?|months?|yrs?|years?)$`)
)

// wholeFlag returns the flag as it should be written if the run begins with the rest of its value, or "".
func (r keyRun) wholeFlag(keys []string) string {
	name := "--" + r.flag.Name
	word := r.words[0]
	// Lists of keys are written in one piece. If there are keys elsewhere too, a weaker likeness is enough.
	apart := len(r.words) < len(keys)
	strayNumber := numeral.MatchString(word) && (word == "000" || (apart && slices.ContainsFunc(keys, func(key string) bool {
		return !numeral.MatchString(key)
	})))
	switch kind := r.flag.Value.Type(); {
	case kind == "duration":
		return r.wholeDuration(strayNumber)
	case kind == "time" && r.value != "" && word != "":
		return r.wholeTime()
	case kind == "int" && strayNumber:
		return name + " with one number"
	case kind == "bool" && r.value == "":
		// "--shared 1 2 3" and "--shared f g h" are lists.
		series := !apart && len(r.words) > 1 && len(word) == 1 && len(r.words[1]) == 1 && numeral.MatchString(word) == numeral.MatchString(r.words[1])
		if value, err := settings.ParseBool(strings.TrimPrefix(word, "=")); err == nil && !series {
			return fmt.Sprintf("%s=%t", name, value)
		}
		if word == "=" || strayNumber {
			return name + "=true or " + name + "=false"
		}
	case strings.Contains(kind, "|") && slices.Contains(strings.Split(kind, "|"), strings.ToLower(word)):
		return name + " with one choice"
	case kind == "text":
		if (apart && !strings.Contains(r.value, " ")) || endsMidText(r.value) {
			return name + " " + escape.ShellWord(r.value+" "+strings.Join(r.words, " "))
		}
	case strings.HasSuffix(r.flag.Name, "endpoints") && continuesAddresses(r.value, word):
		return name + " " + strings.TrimRight(r.value, ", ") + "," + strings.Trim(word, ",")
	}
	return ""
}

// wholeDuration is wholeFlag for a duration.
func (r keyRun) wholeDuration(strayNumber bool) string {
	name := "--" + r.flag.Name
	for n := len(r.words); n > 0; n-- {
		if d, err := duration.Parse(r.value + " " + strings.Join(r.words[:n], " ")); err == nil {
			return name + " " + duration.Format(d)
		}
	}
	const example = " with one word, such as 90s or 1h30m"
	if strayNumber && !strings.HasSuffix(r.value, "s") { // nothing follows seconds
		return name + example
	}
	previous := r.value
	for _, word := range r.words { // "1 week", "1 30m", "1h and 30m", "1 1/2 hours"
		word = strings.TrimRight(word, ".,;")
		if hasUnit(word) || (numeral.MatchString(previous) && !numeral.MatchString(word) && (hasUnit("1"+word) || otherUnit.MatchString(word))) {
			return name + example
		}
		if !numeral.MatchString(word) && word != "and" && word != "+" {
			break
		}
		previous = word
	}
	return ""
}

// restOfTime matches what people write after a time or a day, beyond what history.ParseSince accepts.
var restOfTime = regexp.MustCompile(`^(` + strings.Join([]string{
	`(?i:ago|[ap]\.?m\.?|noon|midnight|morning|afternoon|evening|night|today|yesterday|utc|gmt)`,
	`[CEMP][SD]?T|[CEW]ES?T|[BIJK]ST|AE[SD]T`, // time zones
	`\+?\d\d?[:.h]\d\d(:\d\d)?`,
}, "|") + `)$`)

// wholeTime is wholeFlag for a point in time, which may be written as a duration before now.
func (r keyRun) wholeTime() string {
	name := "--" + r.flag.Name
	for n := len(r.words); n > 0; n-- {
		whole := r.value + " " + strings.Join(r.words[:n], " ")
		if _, err := history.ParseSince(whole, time.Now()); err == nil {
			return name + " " + escape.ShellWord(whole)
		}
	}
	if restOfTime.MatchString(r.words[0]) || r.wholeDuration(false) != "" {
		return name + " with one time, such as 90m, 7d or 'yesterday 22:00'"
	}
	return ""
}

// hasUnit reports whether text is a duration other than a bare number.
func hasUnit(text string) bool {
	_, err := duration.Parse(text)
	return err == nil && strings.ContainsFunc(text, unicode.IsLetter)
}

// endsMidText reports whether the shell has cut a text short: at a space after "=", or inside quotation marks
// that it did not recognize because they are typographic or came from a variable.
func endsMidText(value string) bool {
	letters := []rune(value)
	isQuote := func(r rune) bool { return unicode.Is(unicode.Quotation_Mark, r) }
	return value == "=" || (len(letters) > 0 && isQuote(letters[0]) && !slices.ContainsFunc(letters[1:], isQuote))
}

// continuesAddresses reports whether word looks like the next address of a list.
func continuesAddresses(list, word string) bool {
	last := list[strings.LastIndex(list, ",")+1:]
	next, _, _ := strings.Cut(word, ",")
	_, lastPort, _ := net.SplitHostPort(last)
	_, nextPort, _ := net.SplitHostPort(next)
	return strings.TrimSpace(last) == "" || strings.HasPrefix(word, ",") || (lastPort != "" && lastPort == nextPort) ||
		digits.ReplaceAllString(last, "0") == digits.ReplaceAllString(next, "0")
}

// foreignFlags maps the names that other tools use to ours.
var foreignFlags = map[string]string{"timeout": "wait", "ttl": "lease"}

// mistypedFlag returns the remedy if word reads as a flag, or "". following are the keys after it.
func mistypedFlag(flags *pflag.FlagSet, word string, following []string) string {
	visible := strings.TrimFunc(word, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || r == '\\' })
	if visible == "" && word != "" {
		return `to continue a line, end it with "\" and nothing after that`
	}
	if strings.IndexFunc(visible, func(r rune) bool { return unicode.Is(unicode.Dash, r) }) == 0 {
		return `for a flag, type "--" and its name, with plain hyphens and no space`
	}
	if strings.HasPrefix(visible, settings.Prefix) && strings.Contains(visible, "=") {
		return `for a variable, put it before "holdfast"`
	}
	name := visible
	value := ""
	separator := " "
	if i := strings.IndexAny(visible, "=: "); i >= 0 {
		name = visible[:i]
		value = visible[i+1:]
		separator = visible[i : i+1]
	}
	next := slices.IndexFunc(following, func(w string) bool { return w != "=" })
	if value == "" && next >= 0 {
		value = following[next]
	}
	flag, exact := similarFlag(flags, name)
	if flag == nil {
		return ""
	}
	// The less a word looks like a flag, the more its value must: "lease:42" and "shard=1" are keys.
	kind := flag.Value.Type()
	switch {
	case exact && (separator == "=" || (strings.Contains(flag.Name, "-") && separator == " ")):
	case (kind == "duration" || kind == "time") && hasUnit(value):
	case ((kind == "duration" && exact) || kind == "int") && separator != ":" && numeral.MatchString(value):
	default:
		return ""
	}
	switch {
	case kind == "bool":
		return "for the flag, write --" + flag.Name + "=" + escape.ShellWord(value)
	case value == "":
		return "for the flag, write --" + flag.Name
	}
	return "for the flag, write --" + flag.Name + " " + escape.ShellWord(value)
}

// similarFlag returns the flag that name stands for, or nil. exact ignores case and separators.
func similarFlag(flags *pflag.FlagSet, name string) (flag *pflag.Flag, exact bool) {
	var names []string
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != KeyFlag && f.Name != "help" { // "key=7" is a likely key
			names = append(names, f.Name)
		}
	})
	if ours, ok := foreignFlags[strings.ToLower(name)]; ok {
		return flags.Lookup(ours), false
	}
	meant, exact := settings.Resemble(name, names)
	return flags.Lookup(meant), exact
}
