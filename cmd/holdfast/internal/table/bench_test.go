package table

import (
	"fmt"
	"strings"
	"testing"
)

// An event names a key and a label, which may be one long word or many short ones.
func BenchmarkShortenWords(b *testing.B) {
	for name, part := range map[string]string{"word": "jobs/", "words": "jobs "} {
		for _, size := range []int{200, 2000} {
			text := "broke the lock " + strings.Repeat(part, size/len(part)) + " of web-1"
			b.Run(fmt.Sprintf("%s/bytes=%d", name, size), func(b *testing.B) {
				for b.Loop() {
					ShortenWords(text, 150)
				}
			})
		}
	}
}
