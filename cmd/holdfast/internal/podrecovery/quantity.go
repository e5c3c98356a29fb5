package podrecovery

import (
	"cmp"
	"math"
	"regexp"
	"strconv"
)

// A Kubernetes quantity is a decimal number, and then an exponent or a unit. Case matters: "m" is a thousandth, and the
// API server stores 0.6Gi as 644245094400m.
var (
	mantissa = regexp.MustCompile(`^\+?[\d.]+`)

	decimalUnits = map[string]string{"n": "e-9", "u": "e-6", "m": "e-3", "k": "e3", "M": "e6", "G": "e9", "T": "e12", "P": "e15", "E": "e18"}
	binaryUnits  = map[string]float64{"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40, "Pi": 1 << 50, "Ei": 1 << 60}
)

// quantityBytes returns a quantity of memory, rounded up as the kubelet does, or 0 if there is none.
func quantityBytes(quantity string) int {
	number := mantissa.FindString(quantity)
	suffix := quantity[len(number):]
	unit, isBinary := binaryUnits[suffix]
	if !isBinary {
		number += cmp.Or(decimalUnits[suffix], suffix) // an exponent is exact, unlike a factor of 0.001
		unit = 1
	}

	n, _ := strconv.ParseFloat(number, 64) // the API server has validated it
	return int(min(math.Ceil(n*unit), math.MaxInt/2))
}

// multiply takes a quantity or a value of GOMEMLIMIT, and keeps its unit.
func multiply(quantity string, factor int) string {
	return mantissa.ReplaceAllStringFunc(quantity, func(number string) string {
		n, _ := strconv.ParseFloat(number, 64)
		return strconv.FormatFloat(n*float64(factor), 'f', -1, 64)
	})
}
