package recoverycli

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/backupfile"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// readBackup verifies a backup file, and copies it to archive without compression.
func readBackup(file string, archive io.Writer) (recovery.Backup, error) {
	m, table, err := backupfile.Read(file, backupfile.Options{Archive: archive})
	if err != nil {
		return recovery.Backup{}, err
	}
	return recovery.Backup{File: file, Manifest: m, TableBytes: table.Bytes()}, nil
}

func readBackupOf(clusterName, file string, archive io.Writer) (recovery.Backup, error) {
	b, err := readBackup(file, archive)
	if err == nil && clusterName != "" && b.Cluster != clusterName {
		err = fmt.Errorf("%s is of cluster %s: give the last backup of %s", file, b.Cluster, clusterName)
	}
	return b, err
}

// standInBackup returns the source of --empty. It is an ordinary archive, which "holdfast rebuild-dir" writes like any other.
func standInBackup(clusterName string) (recovery.Backup, error) {
	m, table := cluster.NoBackup(clusterName)
	view := table.Freeze()
	defer view.Release()

	var archive bytes.Buffer
	err := backup.Write(&archive, m, view)
	return recovery.Backup{Manifest: m, Archive: archive.Bytes()}, err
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
		b, err := readBackup(filepath.Join(dir, e.Name()), io.Discard)
		if err != nil {
			o.Say("warning: %v", err)
			continue
		}
		saved = append(saved, b)
	}
	return saved
}
