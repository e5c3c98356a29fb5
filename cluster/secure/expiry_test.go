package secure

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// aging is a port whose CA and certificate last for years of virtual time.
type aging struct {
	*fixture
	port *Port
}

func runAging(t *testing.T, test func(a aging)) {
	bubble.Run(t, func(t *testing.T) {
		a := aging{fixture: newFixture(t)}
		var err error
		if a.ca, err = NewCA("root", 3650*day); err != nil {
			t.Fatal(err)
		}
		a.save("ca", a.must(a.ca.Pair()))
		if a.port, err = a.reloader.Port("client", a.renewNode(3650*day), Required, tls.VersionTLS13); err != nil {
			t.Fatal(err)
		}
		test(a)
	})
}

func (a aging) renewNode(life time.Duration) Files {
	files := a.save("node", a.must(a.ca.Node("n1", nil, life)))
	a.reloader.Look()
	return files
}

// connectNew connects with a new certificate, and returns a function that connects with it again.
func (a aging) connectNew(name string, life time.Duration) (reconnect func()) {
	state := a.presented(a.must(a.ca.Client(name, life)))
	reconnect = func() {
		if _, err := a.port.Identity(state); err != nil {
			a.t.Fatal(err)
		}
	}
	reconnect()
	return reconnect
}

// dueAfter waits, and checks the names of the certificates that are due.
func (a aging) dueAfter(wait time.Duration, want string) {
	a.t.Helper()
	time.Sleep(wait)
	var due []string
	for _, e := range a.reloader.Expiries("n1") {
		if e.Due(time.Now()) {
			due = append(due, e.Name)
		}
	}
	if got := strings.Join(due, " "); got != want {
		a.t.Errorf("after %v, due are %q, want %q", wait, got, want)
	}
}

func TestOnlyAMissedRenewalIsDue(t *testing.T) {
	for _, life := range []time.Duration{3 * time.Minute, time.Hour, day, 90 * day, 365 * day} {
		runAging(t, func(a aging) {
			a.renewNode(life)
			reconnect := a.connectNew("app", life)
			time.Sleep(life * 2 / 3)
			for range 3 {
				a.renewNode(life)
				reconnect = a.connectNew("app", life)
				time.Sleep(life * 2 / 3)
				reconnect()
				a.dueAfter(0, "")
			}
			time.Sleep(life * 3 / 10)
			reconnect()
			a.dueAfter(0, "app n1")
		})
	}
}

func TestClientThatConnectedOnce(t *testing.T) {
	runAging(t, func(a aging) {
		a.connectNew("daily", day)
		a.connectNew("yearly", 365*day)
		a.dueAfter(day-time.Minute, "") // it has probably been renewed
		a.dueAfter(334*day, "")
		a.dueAfter(time.Hour, "yearly")
		a.dueAfter(36*day, "yearly")
		a.dueAfter(day, "") // it has probably been retired
	})
}

func TestFormerClientIsNotDue(t *testing.T) {
	runAging(t, func(a aging) {
		a.setRules("clients: {kept, removed, revoked}")
		for _, name := range []string{"kept", "removed", "revoked", "unlisted"} {
			a.connectNew(name, 365*day)
		}
		a.dueAfter(360*day, "kept removed revoked")
		a.setRules("clients: {kept, revoked}\nrevoked-certificates: {revoked: " + time.Now().Format(time.DateOnly) + "}")
		a.dueAfter(0, "kept")
	})
}

func TestOnlyACAInUseIsDue(t *testing.T) {
	runAging(t, func(a aging) {
		cas := a.must(a.ca.Pair())
		cas.Cert = append(cas.Cert, a.must(a.newCA().Pair()).Cert...)
		a.save("ca", cas)
		a.reloader.Look()
		a.dueAfter(3559*day, "")
		a.dueAfter(2*day, "root")
	})
}

func TestClientExpiriesAreBounded(t *testing.T) {
	var k Reloader
	for i := range 2 * maxClientExpiries {
		k.NoteClient(adminapi.Expiry{Kind: adminapi.ExpiryClient, Name: fmt.Sprint(i), ExpiresAt: time.Now().Add(day)})
	}
	if n := len(k.Expiries("n1")); n != maxClientExpiries {
		t.Errorf("%d clients are recorded", n)
	}
}
