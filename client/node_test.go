package client_test

import (
	"context"
	"log"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/holdfast-lock/holdfast/holdfasttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(closingNode{m}) }

// closingNode runs the tests and examples, and then closes the examples' node.
type closingNode struct{ *testing.M }

func (m closingNode) Run() int {
	code := m.M.Run()
	if node != nil {
		if err := node.Close(); err != nil {
			log.Fatal(err)
		}
	}
	return code
}

var node *holdfasttest.Node

// nodes returns the endpoints of a real single-node cluster, which the first example starts.
var nodes = sync.OnceValue(func() []string {
	var err error
	if node, err = holdfasttest.Open(context.Background()); err != nil {
		log.Fatal(err)
	}
	return node.Endpoints()
})
