package transport

import (
	"fmt"
	"strings"
)

// A copy of a cluster in another Kubernetes namespace has the original's IDs and even its peer list, because the names
// in that list are relative. Only Config.Namespace tells the two apart once a pod's IP address is reused.
//
// Released nodes reject a hello or a welcome with a further field, but ignore the reason in a welcome that accepts.
// The accepting node therefore states its namespace there, and the dialer hangs up before it sends a request. Only a
// probe's request does not wait for the welcome, so it states the dialer's namespace.

// namespacePrefix precedes the namespace in the reason of a welcome.
const namespacePrefix = "namespace="

// namespaceStatement returns the reason for a welcome that accepts.
func namespaceStatement(namespace string) string {
	if namespace == "" {
		return ""
	}
	return namespacePrefix + namespace
}

// checkNamespace returns a refusal if a welcome that accepts is from another namespace than own.
func checkNamespace(own string, w *welcome) error {
	stated, ok := strings.CutPrefix(w.reason, namespacePrefix)
	if !ok || !namespacesDiffer(own, stated) {
		return nil
	}
	return &refusal{code: refusedServer, reason: fmt.Sprintf(
		"it is in the namespace %q, not %q: its address has been reused, or --peer-namespace is wrong", stated, own)}
}

// namespacesDiffer reports whether both nodes state a namespace, and not the same.
func namespacesDiffer(a, b string) bool { return a != "" && b != "" && a != b }
