package servecmd

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"slices"
)

// CheckFile validates a node's configuration file and the files that it names, which user must be able to read. It
// returns the warnings of --check-config.
//
// staged maps the absolute paths of files that are about to be written to copies with their future content. Their
// permissions are not checked.
func CheckFile(ctx context.Context, file, user string, staged map[string]string) (warnings []string, err error) {
	var c serveConfig
	if err := c.loadFile(cmp.Or(staged[file], file)); err != nil {
		return nil, err
	}
	c.file = file
	properties := c.unitProperties(ctx)
	if err := c.checkServiceExposure(ctx, properties); err != nil {
		return nil, err
	}

	warnings = slices.Concat(c.prefixWarnings(), c.obsoleteWarnings(), c.reachabilityWarnings(),
		c.loopbackNameWarnings(ctx, net.DefaultResolver.LookupIP),
		sandboxWarnings(properties, file, absolute(c.node.DataDir)))
	var groups []string
	if unit := parseUnit(properties); c.isStartedBy(unit) {
		warnings = append(warnings, c.hiddenFileWarnings(unit)...)
		groups = unitGroups(unit)
	}

	// A setting may reach a file by another path, such as through a link to its directory.
	copies := map[string]string{}
	for path, stagedPath := range staged {
		copies[resolveLinks(path)] = stagedPath
	}
	copyOf := func(path string) string { return copies[resolveLinks(absolute(path))] }
	unstaged := slices.DeleteFunc(c.files(), func(path string) bool { return copyOf(path) != "" })
	for _, path := range c.securityPaths() {
		*path = cmp.Or(copyOf(*path), *path)
	}
	if err := c.security.open(&c, slog.New(slog.DiscardHandler)); err != nil {
		return nil, err
	}
	return warnings, checkAccessAs(user, groups, unstaged)
}
