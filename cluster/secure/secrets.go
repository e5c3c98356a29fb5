package secure

import (
	"crypto/rand"
	"crypto/sha256"
)

// A blindedProof is the hash of a Proof and a random value that only this process knows. The time of a map lookup can
// depend on how much of the key equals a stored one. With blinded keys, that tells a caller nothing about a stored Proof.
type blindedProof [sha256.Size]byte

var blinding = func() (random [16]byte) {
	_, _ = rand.Read(random[:]) // never fails
	return random
}()

func (p Proof) blinded() blindedProof {
	var input [len(blinding) + len(p)]byte
	copy(input[:], blinding[:])
	copy(input[len(blinding):], p[:])
	return sha256.Sum256(input[:])
}

// Who returns the identity that has the secret with this hash, or "" if there is none. Its time reveals nothing about
// the hashes in the rules, and does not grow with their number.
func (a *Access) Who(sum Proof) string { return a.OwnerOf(sum).Identity }

// An Owner is the identity that has a secret. Two Owners of a secret are equal only if that identity has had it in
// every version of the rules in between.
type Owner struct {
	Identity string
	since    uint64 // rules.number
}

// OwnerOf is like [Access.Who]. It returns the zero Owner for an unknown secret.
func (a *Access) OwnerOf(sum Proof) Owner { return a.rules.Load().owners[sum.blinded()] }

// succeed numbers new rules, and dates the owners of their secrets.
func (r *rules) succeed(previous *rules) {
	r.number = previous.number + 1
	for proof, owner := range r.owners {
		owner.since = r.number
		if before := previous.owners[proof]; before.Identity == owner.Identity {
			owner = before
		}
		r.owners[proof] = owner
	}
}
