package main

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// releaseTag matches the tags that SemVer, Debian and Python can all express, and order in the same way.
var releaseTag = regexp.MustCompile(`^v(\d+\.\d+\.\d+)(?:-(alpha|beta|rc)\.(0|[1-9]\d*))?$`)

const timeLayout = "20060102150405"

// version is the version of a commit, in the syntax of each ecosystem.
type version struct {
	semver string // Helm, npm and the archives
	python string // PEP 440
	commit string
	time   time.Time
}

// tag is the form that the binary reports.
func (v version) tag() string { return "v" + v.semver }

// debian uses a tilde, which sorts a pre-release before its release. A hyphen would start a revision.
func (v version) debian() string {
	return strings.ReplaceAll(strings.Replace(v.semver, "-", "~", 1), "-", ".")
}

// describedAsDebian returns the package version for a working tree that "git describe" calls described. Without a
// tag that is only a hash, so the source's version and the commit's time go first, as in a pseudo-version.
func describedAsDebian(source, described string, at time.Time) string {
	if !regexp.MustCompile(`^v\d`).MatchString(described) {
		return source + "~0." + at.UTC().Format(timeLayout) + "." + regexp.MustCompile(`[^0-9A-Za-z.]`).ReplaceAllString(described, ".")
	}
	return strings.NewReplacer("-alpha", "~alpha", "-beta", "~beta", "-rc", "~rc").Replace(described[1:])
}

// newVersion returns the version of a commit. base is the latest tag of the source's version, or empty. Unless
// the tag is on the commit itself, the result is a Go pseudo-version, which sorts between base and the next tag.
func newVersion(source, base string, exact bool, commit string, at time.Time) version {
	v := version{commit: commit, time: at.UTC()}
	stamp := v.time.Format(timeLayout)
	pseudo, dev := stamp+"-"+commit[:12], ".dev"+stamp+"+g"+commit[:12]
	m := releaseTag.FindStringSubmatch(base)
	if m == nil {
		v.semver, v.python = source+"-0."+pseudo, source+dev
		return v
	}
	phase, number := map[string]string{"alpha": "a", "beta": "b", "rc": "rc"}[m[2]], m[3]
	if exact {
		v.semver, v.python = base[1:], source+phase+number
	} else {
		v.semver, v.python = base[1:]+".0."+pseudo, source+phase+increment(number)+dev
	}
	return v
}

func increment(digits string) string {
	n, _ := strconv.Atoi(digits)
	return strconv.Itoa(n + 1)
}

// versionOf returns the version of a checkout's HEAD. It refuses uncommitted changes, because the
// artifacts would silently lack them.
func versionOf(ctx context.Context, root, source string) (version, error) {
	var err error
	git := func(args ...string) (out string) {
		if err == nil {
			out, err = run(ctx, root, nil, "git", args...)
		}
		return out
	}
	tags := func(filter string) []string { // highest first
		return strings.Fields(git("-c", "versionsort.suffix=-", "tag", "--list", "--sort=-version:refname", filter, "HEAD", "v[0-9]*"))
	}
	commit, seconds, _ := strings.Cut(git("log", "-1", "--no-show-signature", "--format=%H %ct"), " ")
	changes := git("--no-optional-locks", "diff", "--name-only", "HEAD")
	own, reachable := tags("--points-at"), tags("--merged")
	if err != nil {
		return version{}, fmt.Errorf("a release is built from a git clone: %w", err)
	}
	if changes != "" {
		return version{}, fmt.Errorf("a release is built from a commit; commit or revert the changes to:\n%s", changes)
	}
	unix, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return version{}, fmt.Errorf("read the commit time: %w", err)
	}
	exact := len(own) > 0
	if exact {
		reachable = own
	}
	for _, tag := range reachable {
		if tag == "v"+source && !exact {
			return version{}, fmt.Errorf("%s is already released: raise the version in internal/buildinfo", tag)
		}
		if m := releaseTag.FindStringSubmatch(tag); m != nil && m[1] == source {
			return newVersion(source, tag, exact, commit, time.Unix(unix, 0)), nil
		}
	}
	if exact {
		return version{}, fmt.Errorf("tag %s does not match the version in internal/buildinfo: "+
			"use v%[2]s, or v%[2]s-rc.1 with alpha, beta or rc", own[0], source)
	}
	return newVersion(source, "", false, commit, time.Unix(unix, 0)), nil
}

// checkModuleTag requires the tag by which "go get" finds a release of the gocron adapter. A pre-release has none,
// because the adapter's go.mod requires the final version of the client.
func checkModuleTag(ctx context.Context, root string, v version) error {
	if strings.Contains(v.semver, "-") {
		return nil
	}
	tag := "client/gocronlock/" + v.tag()
	found, err := run(ctx, root, nil, "git", "tag", "--list", "--points-at", "HEAD", tag)
	if err == nil && found == "" {
		return fmt.Errorf("the gocron adapter's module is not tagged at this commit: run git tag %s", tag)
	}
	return err
}
