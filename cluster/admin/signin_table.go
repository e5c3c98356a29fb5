package admin

import (
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// signInLife is a variable only for the build tag "faults".
var signInLife = 12 * time.Hour

// maxSignIns is the most sign-ins with one secret. A further one ends the oldest, and never that of another secret.
const maxSignIns = 256

// signInTable holds the sign-ins of this process. No other process knows them, so a sign-in is valid only where it can be
// ended. The zero value is ready for use.
type signInTable struct {
	mu      sync.Mutex
	entries map[signInKey]signInEntry
}

// signInKey is the hash of a cookie, so that the time of a lookup reveals nothing about the valid cookies.
type signInKey [sha256.Size]byte

func keyOfCookie(cookie string) signInKey { return sha256.Sum256([]byte(cookie)) }

type signInEntry struct {
	proof secure.Proof
	owner secure.Owner // of the secret, at the sign-in
	began time.Time
}

func (e signInEntry) expired() bool { return time.Since(e.began) >= signInLife }

// begin adds a sign-in, and returns its cookie.
func (t *signInTable) begin(proof secure.Proof, owner secure.Owner) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries == nil {
		t.entries = make(map[signInKey]signInEntry)
	}
	maps.DeleteFunc(t.entries, func(_ signInKey, e signInEntry) bool { return e.expired() })

	var count int
	var oldest signInKey
	for key, e := range t.entries {
		if e.proof != proof {
			continue
		}
		if count == 0 || e.began.Before(t.entries[oldest].began) {
			oldest = key
		}
		count++
	}
	if count >= maxSignIns {
		delete(t.entries, oldest)
	}

	cookie := rand.Text()
	t.entries[keyOfCookie(cookie)] = signInEntry{proof: proof, owner: owner, began: time.Now()}
	return cookie
}

// lookup returns the sign-in of a cookie, unless it has ended.
func (t *signInTable) lookup(cookie string) (signInEntry, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, found := t.entries[keyOfCookie(cookie)]
	return e, found && !e.expired()
}

// end ends the sign-in of a cookie, if it has one.
func (t *signInTable) end(cookie string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.entries, keyOfCookie(cookie))
}
