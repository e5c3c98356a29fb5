package setupcmd

import (
	"cmp"
	"encoding/json"
	"path/filepath"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/textfile"
)

const (
	sumsFile  = ".checksums"
	basesFile = ".originals"
)

// offers is a bundle's record of the earlier versions of its files, by file name.
type offers struct {
	sums  map[string]string // of the version that was last offered; without one, a file counts as edited
	bases map[string]string // the version that the operator's edits apply to; without one, they cannot be merged
}

func (b bundle) loadOffers(files map[string][]byte) offers {
	read := func(name string) map[string]string {
		var record map[string]string
		text, _ := textfile.Read(filepath.Join(b.dir, name))
		if json.Unmarshal(text, &record) != nil || record == nil {
			return map[string]string{}
		}
		return record
	}
	o := offers{sums: read(sumsFile), bases: read(basesFile)}
	if len(o.sums) > 0 && missing(filepath.Join(b.dir, basesFile)) {
		// Earlier releases recorded only checksums, but their files can be written again from the addresses in them.
		o.bases[configFile] = b.inferConfig(files[configFile])
		o.bases[envFile] = b.inferEnvironment(files[envFile], o.sums[envFile])
	}
	return o
}

const endpointsVariable, adminEndpointsVariable = "HOLDFAST_ENDPOINTS", "HOLDFAST_ADMIN_ENDPOINTS"

// inferConfig returns the bundle's holdfast.yaml as it was before any edits, or "" if that is uncertain.
//
// The operator may have edited its peers too. They count as generated if holdfast.env has the same addresses, or if
// the file lags behind that one because a new version is pending.
func (b bundle) inferConfig(next []byte) string {
	endpoints := b.assignments(envFile).get(endpointsVariable)
	for _, config := range []assignments{b.assignments(configFile), parseAssignments(string(next))} {
		p, err := new(plan).with(plan{name: config.get("cluster-name").value(), peers: strings.Split(config.get("peers").value(), ",")})
		n, found := p.node(config.get("node-id").value())
		if err != nil || !found {
			continue
		}
		if parseAssignments(string(environment(p))).get(endpointsVariable) == endpoints || b.isPending(configFile) {
			return relocateConfig(defaultConfig(p, n), cmp.Or(b.installedIn, configDir))
		}
	}
	return ""
}

// inferEnvironment is inferConfig for holdfast.env, whose addresses the checksum confirms.
func (b bundle) inferEnvironment(next []byte, sum string) string {
	for _, addresses := range []assignments{b.assignments(envFile), parseAssignments(string(next))} {
		env := parseAssignments(strings.NewReplacer(endOfExports, "", optionalExports, "").Replace(string(next)))
		env.set(addresses.get(endpointsVariable))
		env.set(addresses.get(adminEndpointsVariable))
		if checksum([]byte(env.String())) == sum || b.isPending(envFile) {
			return env.String()
		}
	}
	return ""
}

// assignments returns the settings in a file of the bundle, or none if it cannot be read.
func (b bundle) assignments(name string) assignments {
	text, _ := textfile.Read(filepath.Join(b.dir, name))
	return parseAssignments(string(text))
}

func (b bundle) saveOffers(o offers) error {
	sums, _ := json.Marshal(o.sums) // both have only strings
	bases, _ := json.Marshal(o.bases)
	return cmp.Or(b.write(basesFile, "", bases, false), b.write(sumsFile, "", sums, false))
}
