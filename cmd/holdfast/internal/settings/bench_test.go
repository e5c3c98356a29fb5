package settings

import (
	"fmt"
	"strings"
	"testing"
)

// The error names the first unknown key, and only the ends of a long one.
func BenchmarkUnknownKeys(b *testing.B) {
	table := New()
	for i := range 80 { // about as many as a node has
		table.Int(new(int), fmt.Sprint("max-things-", i), "")
	}

	for _, size := range []int{100, 1000} {
		for name, text := range map[string]string{"keys": strings.Repeat("colour: 1\n", size), "length": strings.Repeat("x", size) + ": 1\n"} {
			b.Run(fmt.Sprint(name, "=", size), func(b *testing.B) {
				doc, err := Parse([]byte(text))
				if err != nil {
					b.Fatal(err)
				}
				for b.Loop() {
					if table.LoadMapping("holdfast.yaml", doc) == nil {
						b.Fatal("an unknown key is accepted")
					}
				}
			})
		}
	}
}
