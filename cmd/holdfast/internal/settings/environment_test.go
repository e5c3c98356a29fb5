package settings

import "testing"

func TestExpectedVariablesAreNotReported(t *testing.T) {
	environ := []string{
		"HOLDFAST_PEERS=n1=h", "HOLDFAST_TOKEN=1", "HOLDFAST_EMPTY=", "PATH=/bin",
		"HOLDFAST_SERVICE_HOST=10.0.0.1", "HOLDFAST_SERVICE_PORT=7420", "HOLDFAST_SERVICE_PORT_CLIENT=7420",
		"HOLDFAST_PORT=tcp://10.0.0.1:7420", "HOLDFAST_PORT_7420_TCP=tcp://10.0.0.1:7420", "HOLDFAST_PORT_7420_TCP_PROTO=tcp",
		"HOLDFAST_PORT_7420_TCP_PORT=7420", "HOLDFAST_PORT_7420_TCP_ADDR=10.0.0.1", "HOLDFAST_PEER_SERVICE_HOST=10.0.0.2",
		"HOLDFAST_PEER_PORT=tcp://10.0.0.2:7421",
	}
	if got := UnknownVariables(environ, []string{"HOLDFAST_PEERS"}, []string{"HOLDFAST_TOKEN"}); len(got) > 0 {
		t.Error(got)
	}
}

func TestVariableBesideItsLookalikeIsNoMisspelling(t *testing.T) {
	got := UnknownVariables([]string{"HOLDFAST_NODE_IP=10.0.0.1", "HOLDFAST_NODE_ID=n1"}, []string{"HOLDFAST_NODE_ID"}, nil)
	if len(got) != 1 || got[0] != (UnknownVariable{Name: "HOLDFAST_NODE_IP"}) {
		t.Error(got)
	}
}

func TestCarriageReturnIsRemovedFromVariables(t *testing.T) {
	var s sample
	if err := s.load(t, nil, []string{"HOLDFAST_NODE_ID=n1\r", "HOLDFAST_LEVEL=\r"}, ""); err != nil || s.name != "n1" {
		t.Errorf("%q, %v", s.name, err)
	}
}
