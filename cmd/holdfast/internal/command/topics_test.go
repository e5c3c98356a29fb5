package command

import (
	"regexp"
	"strings"
	"testing"
)

// The reference and the man page reformat some topics as tables, so this test looks for each cell of each line.
func TestEveryTopicReachesTheReferenceAndTheManPage(t *testing.T) {
	env, root := newTree()
	markdown := string(reference(env, root))
	man := strings.ReplaceAll(string(renderManPage(env, root)), `\:`, "")
	cellBoundary := regexp.MustCompile(`\s{2,}|\n`)

	topics := 0
	for _, topic := range root.Commands() {
		if !topic.IsAdditionalHelpTopicCommand() {
			continue
		}
		topics++

		if _, help, _ := runAdmin(t, "help "+topic.Name()); help != topic.Long || !strings.HasSuffix(help, "\n") {
			t.Errorf("help %s prints %q, want its text with a final newline", topic.Name(), help)
		}

		text := strings.TrimPrefix(topic.Long, "Exit codes:") // each page has its own heading for them
		for _, cell := range cellBoundary.Split(text, -1) {
			if !strings.Contains(markdown, cell) {
				t.Errorf("%s: the reference lacks %q", topic.Name(), cell)
			}
			if !strings.Contains(man, roff(cell)) {
				t.Errorf("%s: the man page lacks %q", topic.Name(), cell)
			}
		}
	}
	if topics == 0 {
		t.Error("found no help topic")
	}
}

func TestLockLeadsToItsTopics(t *testing.T) {
	env, root := newTree()
	lock, _, err := root.Find([]string{"lock"})
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(reference(env, root)), "\n### holdfast lock\n")
	section, _, _ = strings.Cut(section, "\n### ")

	topics := topicsOf(lock)
	if named := strings.Count(lock.Long, "holdfast help "); named == 0 || named != len(topics) {
		t.Errorf("the help names %d topics, and there are %d", named, len(topics))
	}
	for _, topic := range topics {
		if !strings.Contains(lock.Long, "holdfast help "+topic.Name()+" ") {
			t.Errorf("the help does not name %s", topic.Name())
		}
		if !strings.Contains(section, topic.Long) {
			t.Errorf("the command's section of the reference lacks %s", topic.Name())
		}
	}
}
