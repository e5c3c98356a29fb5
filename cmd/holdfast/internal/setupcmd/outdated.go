package setupcmd

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// An outdated copy of the directory of setup is recognized by comparing its credentials with the installed ones. A
// serial number would not do: each copy would count up its own, and earlier releases wrote none.

// checkOutdated refuses a directory that would undo a recovery, a revocation or the replacement of a CA. It warns of other
// steps back, which may be meant.
func (s source) checkOutdated(env *cli.Env, to bundle, allowRevoked bool) error {
	installed := map[string][]byte{}
	for name := range s.files {
		installed[name], _ = textfile.Read(filepath.Join(to.dir, name)) // a missing file has nothing to undo
	}
	if err := checkKeepsRecovery(installed[configFile], s.files[configFile]); err != nil {
		return err
	}
	for _, r := range s.revivals(installed) {
		// An edited file is not replaced. The operator needs the warning to resolve the conflict.
		isEdited := checksum(installed[r.file]) != to.loadOffers(s.files).sums[r.file]
		if !isEdited && !allowRevoked {
			return exit.Configf("nothing was installed: %s. It probably comes from an older copy of the setup "+
				"directory, so repeat your change in the current copy. If that is lost, %s. To undo the revocation "+
				"on purpose, add --allow-revoked", r.problem, r.remedy)
		}
		env.Warnf("warning: %s", r.problem)
	}
	for _, step := range slices.Concat(s.stepsBack(installed), s.otherSecrets(installed)) {
		env.Warnf("warning: this directory %s; check that it comes from the current copy of the setup directory", step)
	}
	return nil
}

// compare is the comparison of checkOutdated, for the comparedFiles of a node's host. An older certificate of the node
// itself harms no client, so it must not delay a recovery.
func (s source) compare(installed map[string][]byte) recovery.Comparison {
	var sums map[string]string
	_ = json.Unmarshal(installed[sumsFile], &sums) // without a checksum, a file counts as edited
	replaced := maps.Clone(installed)
	maps.DeleteFunc(replaced, func(name string, text []byte) bool { return checksum(text) != sums[name] }) // a push keeps edited files

	old, next, ok := s.bothRules(installed)
	return recovery.Comparison{
		UndoesRevocation: len(s.revivals(replaced)) > 0,
		StepsBack:        s.stepsBack(replaced),
		OtherSecrets:     s.otherSecrets(replaced),
		OtherRules:       ok && old.Digest() != next.Digest(),
	}
}

// checkKeepsRecovery refuses to send a node back to its data from before "cluster.sh recover". After their next restart,
// such nodes would form the old cluster again.
func checkKeepsRecovery(installed, next []byte) error {
	dir := configuredDir(string(installed))
	base, lineage := recovery.SplitDir(dir)
	nextBase, nextLineage := recovery.SplitDir(configuredDir(string(next)))
	if nextBase != base || nextLineage.Includes(lineage) || readIdentity(dir).ClusterID == "" {
		return nil
	}
	return exit.Configf("nothing was installed: this directory would undo a recovery, because its data-dir is not %s. "+
		`Use the current copy of the setup directory, or update this one with "cluster.sh recover". `+
		"To go back on purpose, first change data-dir in this host's %s", dir, configFile)
}

// joinOnlyLine is what cluster.sh appends to a host's holdfast.yaml once the cluster has formed. It is no edit.
const joinOnlyLine = "join-only: \"true\"\n"

// keepJoinOnly returns the next holdfast.yaml, with the host's join-only unless it has its own. An older copy of the setup
// directory does not know that the cluster has formed. A refusal would keep that copy's revocations from the node.
func keepJoinOnly(installed assignments, next string) string {
	const name = "join-only"
	var isOn bool
	var mapping yaml.Node
	_ = mapping.Encode(map[string]string{name: installed.get(name).value()})
	table := settings.New()
	table.Bool(&isOn, name, "")
	_ = table.LoadMapping(configFile, &mapping) // a value that a node would refuse is not worth keeping

	if !isOn || parseAssignments(next).index(name) >= 0 {
		return next
	}
	return next + "\n" + joinOnlyLine
}

// A revival is a file that would make credentials work again which the host no longer accepts or uses.
type revival struct {
	file, problem string
	remedy        string // for when the current copy of the setup directory is lost
}

func (s source) revivals(installed map[string][]byte) []revival {
	return slices.Concat(s.revivedCA(installed), s.revivedClients(installed), s.revivedOwnCredentials(installed))
}

func (s source) revivedCA(installed map[string][]byte) []revival {
	if !trustsReplacedCA(s.files[caFile], installed[caFile]) {
		return nil
	}
	return []revival{{
		file:    caFile,
		problem: "this directory trusts a CA that has been replaced on this host, so all certificates of that CA would work again",
		remedy:  fmt.Sprintf(`delete certs/%s, and run "holdfast setup" with --reissue all`, oldCAFile),
	}}
}

// trustsReplacedCA reports whether next has a CA that the host has stopped trusting. Setup lists the CAs from the newest to
// the oldest, and a host gets a new one along with those before it. So the host has dropped any that it lacks after one that
// it has. The dates decide only if it has none, because the CAs may come from machines whose clocks differ.
func trustsReplacedCA(next, installed []byte) bool {
	trusted := certificates(installed)
	isTrusted := func(ca *x509.Certificate) bool { return slices.ContainsFunc(trusted, ca.Equal) }
	offered := certificates(next)

	newestShared := slices.IndexFunc(offered, isTrusted)
	if newestShared < 0 {
		return slices.ContainsFunc(offered, func(ca *x509.Certificate) bool { return predates(ca, installed) })
	}
	return slices.ContainsFunc(offered[newestShared:], func(ca *x509.Certificate) bool { return !isTrusted(ca) })
}

// revivedClients compares the revocations in a node's access rules.
func (s source) revivedClients(installed map[string][]byte) []revival {
	old, next, ok := s.bothRules(installed)
	if !s.isNode || !ok {
		return nil
	}
	var entries []string
	for _, name := range old.Revoked() {
		before := old.RevokedBefore(name)
		if next.RevokedBefore(name).Before(before) {
			entries = append(entries, fmt.Sprintf("%q", name+": "+before.Format(time.RFC3339Nano)))
		}
	}
	if len(entries) == 0 {
		return nil
	}
	return []revival{{
		file: accessFile,
		problem: fmt.Sprintf("this directory would make revoked credentials work again, because its %s lacks %s under %s",
			accessFile, plural.First(entries, 10, ", "), revokedSection),
		// The entry alone would keep a leaked secret if this copy has renewed the client's certificate since.
		remedy: fmt.Sprintf(`copy the missing entries from this host's %s to the one next to %s, and run "holdfast setup" with --revoke `+
			"for each of those clients that it still has", accessFile, planFile),
	}}
}

// revivedOwnCredentials compares the files of a client. A renewal keeps the secret. Only a revocation replaces it along
// with the certificate.
func (s source) revivedOwnCredentials(installed map[string][]byte) []revival {
	if s.isNode || !s.replaces(installed, secretFile) || !predates(s.cert, installed[certFile]) {
		return nil
	}
	return []revival{{
		file:    certFile,
		problem: fmt.Sprintf("this directory has a certificate and a secret of %s that have been replaced", s.identity),
		remedy:  `run "holdfast setup" with --revoke ` + s.identity,
	}}
}

// replaces reports whether the host has another version of a file.
func (s source) replaces(installed map[string][]byte, name string) bool {
	text := bytes.TrimSpace(installed[name])
	return len(text) > 0 && !bytes.Equal(text, bytes.TrimSpace(s.files[name]))
}

// stepsBack describes the changes that suggest an older copy.
func (s source) stepsBack(installed map[string][]byte) (steps []string) {
	if predates(s.cert, installed[certFile]) {
		steps = append(steps, "has an older certificate than this host")
	}
	if lacksNewestCA(s.files[caFile], installed[caFile]) {
		steps = append(steps, "lacks the newest CA of this host")
	}
	old, next, ok := s.bothRules(installed)
	if !ok {
		return steps
	}
	for _, name := range old.Identities() {
		if !next.Knows(name) && next.RevokedBefore(name).IsZero() {
			steps = append(steps, fmt.Sprintf("takes all access from %q", name))
		}
	}
	return steps
}

// otherSecrets describes the secrets that change without a revocation. A secret has no date, so it may also be a new one.
func (s source) otherSecrets(installed map[string][]byte) (changes []string) {
	const format = "changes the secrets of %q without a revocation, which may bring a replaced one back"
	if s.replaces(installed, secretFile) && !s.replaces(installed, certFile) {
		changes = append(changes, fmt.Sprintf(format, s.identity))
	}
	old, next, ok := s.bothRules(installed)
	if !ok {
		return changes
	}
	for _, name := range old.Identities() {
		sameRevocation := next.RevokedBefore(name).Equal(old.RevokedBefore(name))
		if next.Knows(name) && sameRevocation && !maps.Equal(proofSet(old, name), proofSet(next, name)) {
			changes = append(changes, fmt.Sprintf(format, name))
		}
	}
	return changes
}

// lacksNewestCA reports whether an installed CA became valid after all those in next.
func lacksNewestCA(next, installed []byte) bool {
	newest := func(file []byte) (start time.Time) {
		for _, ca := range certificates(file) {
			if ca.NotBefore.After(start) {
				start = ca.NotBefore
			}
		}
		return start
	}
	return newest(next).Before(newest(installed))
}

// proofSet returns the hashes of a client's secrets without their order, which means nothing.
func proofSet(access *secure.Access, name string) map[secure.Proof]bool {
	set := map[secure.Proof]bool{}
	for _, proof := range access.Proofs(name) {
		set[proof] = true
	}
	return set
}

// bothRules returns the installed and the new access rules, if both exist and are valid.
func (s source) bothRules(installed map[string][]byte) (old, next *secure.Access, ok bool) {
	old, errOld := secure.ParseAccess(installed[accessFile])
	next, errNext := secure.ParseAccess(s.files[accessFile])
	return old, next, errOld == nil && errNext == nil
}

// predates reports whether a PEM file has certificates, and all of them became valid after cert.
func predates(cert *x509.Certificate, file []byte) bool {
	others := certificates(file)
	isAsOld := func(other *x509.Certificate) bool { return !other.NotBefore.After(cert.NotBefore) }
	return len(others) > 0 && !slices.ContainsFunc(others, isAsOld)
}

// certificates returns the well-formed certificates in a PEM file.
func certificates(file []byte) (list []*x509.Certificate) {
	for block, rest := pem.Decode(file); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			list = append(list, cert)
		}
	}
	return list
}
