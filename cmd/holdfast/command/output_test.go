package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/client"
)

// controls has one character of each class that must not reach a terminal.
const controls = "\x1b\r\t\x7f\u009b\u202e\u2066\u2028\u2029"

func TestOutputEscapesUserText(t *testing.T) {
	const key = "k" + controls
	held := client.Holders{List: []client.Holder{{Token: 1, Limit: 1, Label: key, Value: key}}}
	for name, write := range map[string]func(*app){
		"grant":       func(a *app) { _ = a.printGrant(outputTable, "EXPIRES", grantInfo{Key: key}, false) },
		"grant json":  func(a *app) { _ = a.printGrant(outputJSON, "EXPIRES", grantInfo{Key: key}, false) },
		"cluster":     func(a *app) { _ = a.printGrant(outputTable, "EXPIRES", grantInfo{Cluster: key}, false) },
		"free":        func(a *app) { _ = a.printState(outputTable, key, client.Holders{}) },
		"held":        func(a *app) { _ = a.printState(outputTable, key, held) },
		"held json":   func(a *app) { _ = a.printState(outputJSON, key, held) },
		"change":      func(a *app) { _ = a.printWatched(outputTable, key, held) },
		"change json": func(a *app) { _ = a.printWatched(outputJSON, key, held) },
		"warning":     func(a *app) { a.warnf("%s", key) },
		"error":       func(a *app) { a.run(t.Context(), []string{"ping", "--" + key}) },
		"stderr":      func(a *app) { fmt.Fprintln(a.Err, "\u202e") },
		"any table": func(a *app) {
			_ = a.print(outputTable, nil, func() error { _, err := fmt.Fprintln(a.Out, "\u202e"); return err })
		},
		"log":      func(a *app) { newLogger(a.Out, "text", "info").Info(key, "key", key) },
		"log json": func(a *app) { newLogger(a.Err, "json", "info").Info(key, "key", key) },
	} {
		var b bytes.Buffer
		write(newApp(nil, Streams{Out: &b, Err: &b}))
		if text := b.String(); strings.ContainsAny(text, controls) || !strings.Contains(text, "202e") {
			t.Errorf("%s: printed %q", name, text)
		}
		if strings.HasSuffix(name, "json") {
			var got struct{ Key string }
			if err := json.Unmarshal(b.Bytes(), &got); err != nil || got.Key != key {
				t.Errorf("%s: decoded %q, error %v", name, got.Key, err)
			}
		}
	}
}
