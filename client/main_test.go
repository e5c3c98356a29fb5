package client_test

import (
	"flag"
	"log"
	"os"
	"strings"
	"testing"
)

// TestMain leaves out the examples unless they have a node. TestClientExamples in package holdfasttest runs them
// with one. Starting it here would put the server's modules into the go.sum of every program that uses the client.
func TestMain(m *testing.M) {
	flag.Parse()
	if len(nodes()) == 0 {
		skip := flag.Lookup("test.skip").Value
		if err := skip.Set(strings.TrimSuffix("^Example|"+skip.String(), "|")); err != nil {
			log.Fatal(err)
		}
	}
	m.Run()
}

// nodes returns the endpoints of the examples' cluster.
func nodes() []string { return strings.Fields(os.Getenv("EXAMPLE_ENDPOINTS")) }
