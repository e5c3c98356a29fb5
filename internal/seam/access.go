package seam

// AccessDigest returns a short hash of the current rules of a *secure.Access.
var AccessDigest func(access any) string

// CADigest returns a short hash of the CAs that a *secure.Port trusts.
var CADigest func(port any) string

// AccessPrefixes returns the sorted key prefixes on which a *secure.Access gives an identity these rights.
var AccessPrefixes func(access any, identity string) (query, queryOrBreak []string)

// AccessIdentities returns the sorted identities of a *secure.Access.
var AccessIdentities func(access any) []string

// SessionQuota returns how many sessions a *secure.Access, which may be nil, allows an identity on each node.
var SessionQuota func(access any, identity string) int

// Tenants returns the []activity.Tenant of a *frontend.Server that has access rules, and nil for any other type.
var Tenants func(server any) any
