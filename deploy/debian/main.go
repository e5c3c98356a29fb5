// Command debian builds the Debian package that nfpm.yaml describes.
//
//	go run ./debian VERSION FILE.deb
//
// It links only nfpm's deb packager, because the full nfpm tool takes a minute to build.
package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: go run ./debian VERSION FILE.deb")
		os.Exit(64)
	}
	if err := pack(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "debian package:", err)
		os.Exit(1)
	}
}

func pack(version, path string) error {
	config, err := nfpm.ParseFileWithEnvMapping("debian/nfpm.yaml", func(name string) string {
		if name == "VERSION" {
			return version
		}
		return os.Getenv(name)
	})
	if err != nil {
		return err
	}
	info, err := config.Get("deb")
	if err != nil {
		return err
	}
	info = nfpm.WithDefaults(info)
	if err := nfpm.PrepareForPackager(info, "deb"); err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(deb.Default.Package(info, f), f.Close())
}
