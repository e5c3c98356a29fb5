package redisgateway

import (
	"reflect"
	"strings"
	"testing"
)

// substringsIn returns the strings within v that share their memory with source.
func substringsIn(v reflect.Value, source string) (found []string) {
	switch v.Kind() {
	case reflect.String:
		start := reflect.ValueOf(source).Pointer()
		if v.Pointer() >= start && v.Pointer() < start+uintptr(len(source)) {
			found = append(found, v.String())
		}
	case reflect.Interface, reflect.Pointer:
		return substringsIn(v.Elem(), source)
	case reflect.Slice:
		for i := range v.Len() {
			found = append(found, substringsIn(v.Index(i), source)...)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			found = append(found, substringsIn(v.Field(i), source)...)
		}
	}
	return found
}

// The pipeline and the tables of locks take their strings from a view, and their bounds count only the lengths.
func TestScriptsKeepNoLongerStringAlive(t *testing.T) {
	s := New(Config{})
	long := strings.Repeat("k", 8<<10)
	for _, script := range []string{
		`redis.call("set", part, "a", "px", 5000)`,
		`redis.call("set", KEYS[1], part, "px", 5000)`,
		`redis.call("set", KEYS[1], ARGV[1]) local cut = redis.call("getrange", KEYS[1], 1, 1)
			redis.call("set", KEYS[1], cut, "px", 5000)`,
		`return part`,
		`return {1, {part}}`,
		`return redis.status_reply(part)`,
		`return redis.error_reply(part)`,
		`error({err = part})`,
	} {
		v := scope{}.tryOn(s.eval([]string{"eval", `local part = ARGV[1]:sub(2, 2) ` + script, "1", "k", long}), lock{})
		if failure, _ := v.reply.(redisError); v.refused != "" || strings.HasPrefix(string(failure), "ERR") {
			t.Errorf("%s: got %v", script, v.reply)
		}
		if kept := substringsIn(reflect.ValueOf(v), long); len(kept) > 0 {
			t.Errorf("%s: %q keeps %d bytes alive", script, kept, len(long))
		}
	}
}

func TestInlineCommandsKeepNoLongerStringAlive(t *testing.T) {
	line := "SET k a NX EX 5" + strings.Repeat(" ", 4000)
	args, err := inlineCommand(line)
	check(t, err)
	if kept := substringsIn(reflect.ValueOf(args), line); len(kept) > 0 {
		t.Errorf("%q keeps %d bytes alive", kept, len(line))
	}
}
