// Package settings turns one table of settings into command-line flags,
// environment variables, keys of a YAML file, help texts and documentation.
//
// Each setting is declared once, with its default and its description. The order of
// precedence is
//
//	flag > environment > file > default
//
// Names are derived mechanically: the setting "node-id" is the flag --node-id, the
// environment variable HOLDFAST_NODE_ID and the YAML key node-id. In a key, case and
// separators do not matter: node_id and nodeId are the same key.
//
// Every source goes through the same parser, so an invalid value is an error even if a
// source of higher precedence overrides it.
package settings

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/internal/bytesize"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
)

// Prefix is the prefix of every environment variable.
const Prefix = "HOLDFAST_"

// Setting is one row of a table.
type Setting struct {
	Name    string // flag name and YAML key, in kebab-case
	Group   string // heading it is listed under
	Kind    string // value type in one word: "duration", "int", ...
	Usage   string // description, without a trailing period
	Default string // as a user would type it; empty when there is none
	Short   string // one-letter shorthand, if any
	NoFile  bool   // not allowed in the configuration file; used for the file's own path

	// Synonyms maps other spellings, in lower case, to the values of a Choice.
	Synonyms map[string]string

	hint      string             // describes a valid value, for error messages
	many      bool               // a list: the file may give a sequence or a mapping
	parse     func(string) error // validates the text and stores the value
	section   *yaml.Node         // receives the value of a Section, unparsed
	flagText  *string            // value from the command line, if any
	mayRepeat bool               // see Table.AllowRepeats
	given     bool               // set explicitly by any source
	tilde     bool               // the file has an unquoted ~, which is YAML's null
}

// Env is the name of the setting's environment variable.
func (s *Setting) Env() string {
	return Prefix + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
}

// Table is an ordered list of settings. Declare them with the methods String,
// Int and so on, then Bind them to a flag set and, once the flags are parsed,
// Load the other sources.
type Table struct {
	rows  []*Setting
	group string
	local bool
}

// New returns an empty table whose settings come from all sources.
func New() *Table { return &Table{} }

// NewLocal returns an empty table whose settings are flags only. Use it for values that belong to one
// invocation: a HOLDFAST_LEASE inherited from an outer "holdfast lock" must not set the lease of an
// inner one.
func NewLocal() *Table { return &Table{local: true} }

// Group begins a new heading for the settings declared after it.
func (t *Table) Group(title string) { t.group = title }

// Rows lists the settings in the order of their declaration.
func (t *Table) Rows() []*Setting { return t.rows }

// Local reports whether the table's settings are flags only.
func (t *Table) Local() bool { return t.local }

// String declares a string setting. The current value of *p is the default. The kinds "file" and "dir"
// are paths, to which ExpandPath is applied.
func (t *Table) String(p *string, name, kind, usage string) *Setting {
	return t.add(&Setting{Name: name, Kind: kind, Usage: usage, Default: *p, parse: func(text string) (err error) {
		if kind == "file" || kind == "dir" {
			text, err = ExpandPath(text)
		}
		*p = text
		return err
	}})
}

// Int declares a non-negative integer. If its name ends in "-bytes", it is a Size.
func (t *Table) Int(p *int, name, usage string) { t.add(number(p, name, usage, false)) }

// Uint64 is Int with 64 bits.
func (t *Table) Uint64(p *uint64, name, usage string) { t.add(number(p, name, usage, false)) }

// Size declares a number of bytes, which may have a unit.
func (t *Table) Size(p *int, name, usage string) { t.add(number(p, name, usage, true)) }

func number[T int | uint64](p *T, name, usage string, isSize bool) *Setting {
	s := &Setting{Name: name, Kind: "int", Usage: usage, Default: fmt.Sprint(*p), hint: fmt.Sprint("use an integer such as ", max(*p, 1))}
	isSize = isSize || strings.HasSuffix(name, "-bytes")
	if isSize {
		s.Kind = "size"
		s.hint = "use bytes, or a number with a unit, such as 256MiB or 2GB"
		if *p > 0 && *p%(1<<20) == 0 {
			s.Default = fmt.Sprint(*p>>20, "MiB")
		}
	}
	s.parse = func(text string) error {
		if n, err := strconv.ParseUint(strings.TrimPrefix(strings.TrimSpace(text), "+"), 10, 64); err == nil && T(n) >= 0 && uint64(T(n)) == n {
			*p = T(n)
			return nil
		}
		if !isSize {
			return fmt.Errorf("%q is not a non-negative integer", text)
		}
		n, err := bytesize.Parse(text)
		*p = T(n)
		return err
	}
	return s
}

// Bool declares a boolean setting. Its flag needs no value.
func (t *Table) Bool(p *bool, name, usage string) {
	t.add(&Setting{
		Name: name, Kind: "bool", Usage: usage, Default: strconv.FormatBool(*p),
		hint: "use true or false",
		parse: func(text string) (err error) {
			*p, err = ParseBool(text)
			return err
		},
	})
}

// ParseBool reads the value of a boolean setting.
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "1", "yes", "y", "on":
		return true, nil
	case "false", "f", "0", "no", "n", "off":
		return false, nil
	}
	return false, fmt.Errorf("%q is not a boolean", text)
}

// Choice declares a string setting that takes one of the given values, in upper or lower case.
func (t *Table) Choice(p *string, name, usage string, choices ...string) *Setting {
	s := &Setting{
		Name: name, Kind: strings.Join(choices, "|"), Usage: usage, Default: *p,
		hint: "use one of " + strings.Join(choices, ", "),
	}
	s.parse = func(text string) error {
		word := strings.ToLower(strings.TrimSpace(text))
		for _, c := range choices {
			if word == strings.ToLower(c) || s.Synonyms[word] == c {
				*p = c
				return nil
			}
		}
		return fmt.Errorf("invalid value %q", text)
	}
	return t.add(s)
}

// List declares a list that is separated by commas or line breaks. In a file it may also be a sequence, a
// mapping or a sequence of mappings; the entries of a mapping become "key=value".
func (t *Table) List(p *[]string, name, kind, usage string) {
	t.list(p, name, kind, usage, func(text string) (list []string) {
		for item := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
			item = strings.TrimSpace(item)
			if item != "" {
				list = append(list, item)
			}
		}
		return list
	})
}

// Endpoints declares a list of addresses. It is a List that spaces can separate too.
func (t *Table) Endpoints(p *[]string, name, usage string) {
	t.list(p, name, "host:port,...", usage, clientconf.SplitEndpoints)
}

func (t *Table) list(p *[]string, name, kind, usage string, split func(string) []string) {
	parse := func(text string) error { *p = split(text); return nil }
	t.add(&Setting{Name: name, Kind: kind, Usage: usage, Default: strings.Join(*p, ","), many: true, parse: parse})
}

// Section declares a key whose value is nested YAML, such as the input of another table's LoadMapping. Only the
// file can set it.
func (t *Table) Section(p *yaml.Node, name string) {
	t.add(&Setting{Name: name, section: p, parse: func(string) error { return errors.New("only a file can set it") }})
}

func (t *Table) add(s *Setting) *Setting {
	if t.lookup(s.Name) != nil {
		panic("settings: " + s.Name + " is declared twice")
	}
	s.Group = t.group
	t.rows = append(t.rows, s)
	return s
}

func (t *Table) lookup(name string) *Setting {
	for _, s := range t.rows {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// Bind adds a flag for every setting.
func (t *Table) Bind(fs *pflag.FlagSet) {
	for _, s := range t.rows {
		f := fs.VarPF(&flagValue{s}, s.Name, s.Short, s.Usage)
		if s.Kind == "bool" {
			f.NoOptDefVal = "true"
		}
	}
}

// flagValue adapts a Setting to pflag.Value.
type flagValue struct{ s *Setting }

func (v *flagValue) Set(text string) error {
	if err := v.s.checkRepeatedFlag(); err != nil {
		return err
	}
	if err := v.s.parse(text); err != nil {
		return &Error{Setting: v.s.Name, Source: "--" + v.s.Name, Reason: err.Error(), Fix: v.s.hint}
	}
	if err := v.s.checkEmptyFlag(text); err != nil {
		return err
	}
	v.s.flagText = &text
	return nil
}

func (v *flagValue) String() string {
	if v.s == nil {
		return ""
	}
	if v.s.flagText != nil {
		return *v.s.flagText
	}
	return v.s.Default
}

// Type returns the value type shown in the help.
func (v *flagValue) Type() string { return v.s.Kind }

// Error describes an invalid setting: where it was set, what is wrong, and how to fix it.
type Error struct {
	Setting string // name of the setting, or of the unknown key
	Source  string // "--node-id", "HOLDFAST_NODE_ID", "node-id in holdfast.yaml, line 3"
	Reason  string
	Fix     string // empty if Reason is enough
}

func (e *Error) Error() string {
	text := e.Source + ": " + e.Reason
	if e.Fix != "" {
		text += "; " + e.Fix
	}
	return text
}
