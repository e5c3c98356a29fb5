//go:build integration

package tests

import (
	"slices"
	"strings"
	"testing"

	certsv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
)

// TestCertManager checks that the nodes' certificate is valid for every peer address, has an existing
// issuer, and is mounted under every file name that a pod's environment refers to.
func TestCertManager(t *testing.T) {
	t.Parallel()
	const dir = "kubernetes/cert-manager"
	issuers, secrets := map[string]*certsv1.Issuer{}, map[string]*certsv1.Certificate{}
	for _, obj := range objects(t, dir) {
		switch obj := obj.(type) {
		case *certsv1.Issuer:
			issuers[obj.Name] = obj
		case *certsv1.Certificate:
			secrets[obj.Spec.SecretName] = obj
		}
	}
	for name, c := range secrets {
		issuer := issuers[c.Spec.IssuerRef.Name]
		if issuer == nil || issuer.Spec.CA != nil && !secrets[issuer.Spec.CA.SecretName].Spec.IsCA {
			t.Errorf("the issuer of %s is missing or is not a CA", name)
		}
	}
	set := render(t, dir).set
	volume := set.Spec.Template.Spec.Volumes[0].Secret
	nodes := secrets[volume.SecretName]
	if nodes == nil || !slices.Contains(nodes.Spec.Usages, certsv1.UsageServerAuth) || !slices.Contains(nodes.Spec.Usages, certsv1.UsageClientAuth) {
		t.Fatalf("the nodes' certificate is missing, or lacks the server auth or client auth usage: %+v", nodes)
	}
	for i := range 5 {
		for _, pair := range podEnv(t, set, set.Name+"-"+itoa(int32(i))) {
			name, value, _ := strings.Cut(pair, "=")
			if file, ok := strings.CutPrefix(value, "/etc/holdfast/tls/"); ok {
				found := false
				for _, item := range volume.Items {
					found = found || item.Path == file
				}
				if !found {
					t.Errorf("%s: the secret volume has no file %s", name, file)
				}
			}
			if name != "HOLDFAST_PEERS" {
				continue
			}
			for _, peer := range strings.Split(value, ",") {
				_, host, _ := strings.Cut(strings.TrimSuffix(peer, ":7421"), "=")
				if !slices.Contains(nodes.Spec.DNSNames, host) {
					t.Errorf("the certificate is not valid for %s", host)
				}
			}
		}
	}
}
