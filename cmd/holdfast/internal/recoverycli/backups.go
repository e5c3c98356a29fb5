package recoverycli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/operatorcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// ReadBackup verifies a backup file.
func ReadBackup(file string) (recovery.Backup, error) {
	m, err := operatorcmd.ReadBackup(file, io.Discard)
	return recovery.Backup{File: file, Manifest: m}, err
}

func readBackupOf(cluster, file string) (recovery.Backup, error) {
	b, err := ReadBackup(file)
	if err == nil && cluster != "" && b.Cluster != cluster {
		err = fmt.Errorf("%s is of cluster %s: give the last backup of %s", file, b.Cluster, cluster)
	}
	return b, err
}

// RescueFile returns a new path for the backup that a recovery saves from a node.
func RescueFile(dir, id string) string {
	return filepath.Join(dir, time.Now().UTC().Format("20060102T150405.000Z")+"-"+id+".tar")
}

// Rescued returns the backups in dir, and warns of those that are damaged.
func Rescued(o recovery.Operator, dir string) (saved []recovery.Backup) {
	entries, _ := os.ReadDir(dir) // it is missing until a node has served a backup
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".tar" {
			continue
		}
		b, err := ReadBackup(filepath.Join(dir, e.Name()))
		if err != nil {
			o.Say("warning: %v", err)
			continue
		}
		saved = append(saved, b)
	}
	return saved
}
