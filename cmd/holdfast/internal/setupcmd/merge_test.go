package setupcmd

import "testing"

func TestMerge(t *testing.T) {
	const base, next, refused = "a-b: 1\nc: 1\ngone: 1\n", "a-b: 2\nc: 1\nnew: 1\n", ""
	for edited, want := range map[string]string{
		"# mine\na-b: 1\n\nc: 5\ngone: 1":    "# mine\na-b: 2\n\nc: 5\nnew: 1\n",
		"a_b: '2' # mine\n":                  "a_b: '2' # mine\nnew: 1\n",
		"a-b: 1 # mine\n":                    "# a-b: 1 # mine\na-b: 2\nnew: 1\n",
		"c:\n  - x\n  # mine\n  - y\na-b: 1": "c:\n  - x\n  # mine\n  - y\na-b: 2\nnew: 1\n",
		"a-b: 3\n":                           refused,
		"gone: 3\n":                          refused,
		"new: 3\n":                           refused,
		"new: ''\n":                          refused,
		"{a-b: 1, c: 1}\n":                   refused,
		"  a-b: 1\n  c: 1\n":                 refused,
	} {
		got, err := mergeFile(configFile, base, []byte(edited), []byte(next))
		if string(got) != want || (err != nil) != (want == refused) {
			t.Errorf("%q became %q (error: %v), want %q", edited, got, err, want)
		}
	}
}
