package secure

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestBadRules(t *testing.T) {
	proof := ProofOf([]byte("s")).String()
	for text, why := range map[string]string{
		"clients: {a: {acquire: ['']}}":                                               "invalid key prefix",
		"clients: {a: {acquire: ['jobs/*']}}":                                         "invalid key prefix",
		"clients: {a: {aquire: [jobs/]}}":                                             "aquire",
		"clients: {'': {acquire: ['*']}}":                                             "empty",
		"clients: {a: {secrets: ['hf_in-the-clear']}}":                                "holdfast secret",
		"clients: {a: {secrets: hf_in-the-clear}}":                                    "holdfast secret",
		"clients: {a: {secrets: {hf_in-the-clear: x}}}":                               "a list of strings",
		"clients: {a: {acquire: 'a/, b/'}}":                                           "one item or several",
		"clients: {a: {break: “a/”}}":                                                 "typographic quotes",
		"clients: {a: {break: no}}":                                                   "not a boolean",
		"clients: {a: {break: ''}}":                                                   "invalid key prefix",
		"clients: {a: {secrets: ['sha256:abcd']}}":                                    "64 hexadecimal",
		"clients: {a: {secrets: ['" + proof + "']}, b: {secrets: ['" + proof + "']}}": "same secret",
		"clients: {a: {}, a: {admin: true}}":                                          "already defined",
		"users: {a: {}}":                                                              "users",
		"clients: {}\n---\nclients: {}":                                               "more than one",
		"{":                                                                           "line 1",
	} {
		if _, err := parseRules([]byte(text)); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v, want %q", text, err, why)
		} else if strings.Contains(err.Error(), "hf_") {
			t.Errorf("%s: the error leaks a secret: %v", text, err)
		}
	}
}

// With a rules file, an identity has only the rights that the file lists for it.
func TestDenyByDefault(t *testing.T) {
	for _, text := range []string{"clients: {}", "clients: {a: }", "clients: {a: {acquire: []}}"} {
		r, err := parseRules([]byte(text))
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		a := &Access{}
		a.rules.Store(r)
		for _, who := range []string{"", "a", "b"} {
			for right := range rightCount {
				if a.May(who, right, []byte("k")) || a.Administers(who) {
					t.Errorf("%q: %q has right %d", text, who, right)
				}
			}
		}
		if who := a.Who(Proof{}); who != "" {
			t.Errorf("%q: the zero hash matches %q", text, who)
		}
	}
	var open *Access
	if !open.May("", Break, nil) || !open.Administers("") {
		t.Error("access denied without a rules file")
	}
}

// An empty rules file is treated as a partial copy. Denying all clients must be explicit.
func TestEmptyRulesFileIsRejected(t *testing.T) {
	fx := newFixture(t)
	path := filepath.Join(fx.dir, "rules.yaml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("clients: {a: {acquire: [k]}}")
	a, err := fx.reloader.Access(path)
	if err != nil {
		t.Fatal(err)
	}
	write("")
	fx.reloader.Look()
	fx.reloader.Look()
	if !a.May("a", Acquire, []byte("k")) || fx.reloader.Stale() != 1 {
		t.Errorf("a can no longer acquire k; %d files are stale", fx.reloader.Stale())
	}
	write("clients: {b: {acquire: [k]}}\n")
	fx.reloader.Look()
	if a.May("a", Acquire, []byte("k")) || !a.May("b", Acquire, []byte("k")) {
		t.Error("new rules are not used")
	}
	write("clients: {}\n")
	fx.reloader.Look()
	if a.May("b", Acquire, []byte("k")) {
		t.Error("the last client kept its access after removal")
	}
	for _, text := range []string{"", "clients:", "# only a comment"} {
		write(text)
		if _, err := fx.reloader.Access(path); err == nil {
			t.Errorf("a node would start with %q", text)
		}
	}
}

// A truncated prefix matches more keys than the complete one, so a file that ends mid-line is not
// applied until it is unchanged for one poll. A complete file need not end with a newline.
func TestPartiallyWrittenRules(t *testing.T) {
	fx := newFixture(t)
	path := filepath.Join(fx.dir, "rules.yaml")
	const whole = "clients:\n  guest:\n    acquire:\n    - orders/guest/"
	var a *Access
	for i, text := range []string{whole + "\n", whole[:len(whole)-len("guest/")], whole} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			a, _ = fx.reloader.Access(path)
		}
		fx.reloader.Look()
		if a.May("guest", Acquire, []byte("orders/42")) || !a.May("guest", Acquire, []byte("orders/guest/1")) {
			t.Errorf("after %q the guest's permissions changed", text)
		}
	}
	if fx.reloader.Look(); fx.reloader.Stale() != 0 {
		t.Error("a file without a final newline was not applied")
	}
}

func TestMayDoesNotAllocate(t *testing.T) {
	r, err := parseRules([]byte("clients: {a: {acquire: [x/, y/]}}"))
	if err != nil {
		t.Fatal(err)
	}
	a := &Access{}
	a.rules.Store(r)
	key := []byte("y/1")
	if n := testing.AllocsPerRun(100, func() {
		if !a.May("a", Acquire, key) {
			t.Fatal("refused")
		}
	}); n != 0 {
		t.Errorf("%v allocations per call of May", n)
	}
}

type fakeConn struct {
	net.Conn
	addr net.Addr
}

func (f fakeConn) RemoteAddr() net.Addr { return f.addr }

func TestHosts(t *testing.T) {
	at := func(ip string, port int) net.Conn {
		return fakeConn{addr: &net.TCPAddr{IP: net.ParseIP(ip), Port: port}}
	}
	var h Hosts
	for i, tc := range []struct {
		ip   string
		open int
	}{
		{"10.0.0.1", 1}, {"10.0.0.1", 2}, {"::ffff:10.0.0.1", 3}, {"10.0.0.2", 1},
		{"2001:db8::1", 1}, {"2001:db8::1", 2}, {"2001:db8::2", 1},
	} {
		if got := h.Add(at(tc.ip, i), 1); got != tc.open {
			t.Errorf("%d, %s: %v", i, tc.ip, got)
		}
	}
	if got := h.Add(at("10.0.0.1", 99), -1); got != 2 {
		t.Errorf("%d connections are left, want 2", got)
	}
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	for range 5 {
		if h.Add(a, 1) != 0 {
			t.Error("a connection without an address was counted")
		}
	}
}
