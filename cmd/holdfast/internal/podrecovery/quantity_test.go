package podrecovery

import "testing"

func TestQuantities(t *testing.T) {
	for quantity, want := range map[string]int{
		"": 0, "0": 0, "200": 200, "1.5": 2, "+7": 7,
		"644245094400m": 644245095, "512m": 1, "2500000u": 3, "2500000000n": 3,
		"5k": 5000, "129M": 129_000_000, "1.125G": 1_125_000_000, "0.0005T": 500_000_000, "0.0000005P": 500_000_000,
		"5Ki": 5 << 10, "1536Mi": 1536 << 20, "0.6Gi": 644245095, ".5Gi": 1 << 29, "1.Gi": 1 << 30, "0.0009765625Ti": 1 << 30,
		"129e6": 129_000_000, "1E3": 1000, "1.5e+9": 1_500_000_000, "2500e-3": 3, "0.000000000125E": 125_000_000,
	} {
		if got := quantityBytes(quantity); got != want {
			t.Errorf("%q is %d bytes, want %d", quantity, got, want)
		}
	}
	if got := quantityBytes("8Ei"); got < 1<<29 {
		t.Errorf("8Ei overflows to %d", got)
	}
}

func TestMultiplyKeepsTheUnit(t *testing.T) {
	for quantity, want := range map[string]string{
		"1Gi": "2Gi", "644245094400m": "1288490188800m", "1.625G": "3.25G", "+1G": "2G", "129e6": "258e6",
		"900MiB": "1800MiB", "off": "off", "": "",
	} {
		if got := multiply(quantity, 2); got != want {
			t.Errorf("twice %q is %q, want %q", quantity, got, want)
		}
	}
}
