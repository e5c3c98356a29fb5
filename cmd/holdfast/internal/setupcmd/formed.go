package setupcmd

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

// formedFile is the script's record of the clusters that have formed. It has a line "cluster: NAME" for each. A record
// without such a line holds for any name.
const formedFile = "formed"

var clusterOfScript = regexp.MustCompile(`(?m)^cluster='?([\w.-]+)`)

// nameFormedCluster adds the name to a record that lacks one, so that a copy of the directory can form a cluster of
// another name. It takes the name from the script that has kept the record, so call it before that script is replaced.
func nameFormedCluster(dir string) error {
	path := filepath.Join(dir, formedFile)
	record, err := os.ReadFile(path)
	script, _ := os.ReadFile(filepath.Join(dir, scriptFile))
	name := clusterOfScript.FindSubmatch(script)
	if err != nil || name == nil || bytes.Contains(record, []byte("cluster: ")) {
		return nil
	}
	return writeFile(path, fmt.Appendf(bytes.TrimSpace(record), "\ncluster: %s\n", name[1]), 0o600, -1, -1)
}
