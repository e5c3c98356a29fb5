package jobs

import "testing"

func TestPack(t *testing.T) {
	for kind := Succeeded; kind <= NotStarted; kind++ {
		r := Result{Kind: kind, ExitCode: 255, Completed: kind%2 == 0, Scheduled: kind%3 == 0, Further: kind > 3}
		if got := Unpack(r.Pack()); got != r || kind.String() == "" {
			t.Errorf("%+v became %+v", r, got)
		}
	}
	if got := Unpack(0x010a02); got != (Result{Kind: Failed, ExitCode: 10, Scheduled: true}) {
		t.Errorf("the result in request_report.hex reads as %+v", got)
	}
	if got := Unpack(0x030008); got != (Result{}) {
		t.Errorf("an unknown kind reads as %+v", got)
	}
}
