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
func (a *Access) Who(sum Proof) string { return a.rules.Load().owners[sum.blinded()] }
