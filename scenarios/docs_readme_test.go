package scenarios_test

import (
	"regexp"
	"strings"
	"testing"
)

func TestTheFirstPageShowsARealSpec(t *testing.T) {
	_, shown, _ := strings.Cut(read(t, "../README.md"), "quorumloss_test.go):\n\n```go\n")
	shown, _, _ = strings.Cut(shown, "```")
	if shown == "" {
		t.Fatal("the README shows no spec")
	}
	spec := read(t, "suite/quorumloss_test.go")
	for line := range strings.Lines(strings.ReplaceAll(shown, "// ...", "")) {
		if !strings.Contains(spec, strings.TrimSpace(line)) {
			t.Errorf("the spec lacks this line of the README: %s", line)
		}
	}
}

func TestTheFirstPageCountsTheReproducedFailures(t *testing.T) {
	counts := regexp.MustCompile(`reproduces (\d+) failures\S* of nats-server, (\d+) of which`)
	shown := counts.FindStringSubmatch(read(t, "../README.md"))
	generated := counts.FindStringSubmatch(read(t, "../docs/known-bugs.md"))
	if shown == nil || generated == nil {
		t.Fatal("README.md or docs/known-bugs.md does not count the reproduced failures")
	}
	if shown[1] != generated[1] || shown[2] != generated[2] {
		t.Errorf("README.md says %q, but docs/known-bugs.md says %q", shown[0], generated[0])
	}
}
