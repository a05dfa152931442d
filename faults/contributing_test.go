package faults_test

import (
	"context"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
)

// TestContributingExample runs the fault that CONTRIBUTING.md shows.
func TestContributingExample(t *testing.T) {
	i, s := newInjector(newFake(3))
	f, err := faults.DefineCutPort().Make(faults.Call{Victims: []cluster.NodeID{"n2"}, Args: []byte(`{"port": 8080}`)})
	if err != nil {
		t.Fatal(err)
	}
	if err := i.Run(t.Context(), f, func(context.Context) error { return nil }); err != nil {
		t.Error(err)
	}
	if !slices.Equal(s.stages, wholeRun) {
		t.Errorf("stages %v, want %v", s.stages, wholeRun)
	}
}

// TestContributingCompiles checks that the code in CONTRIBUTING.md is that of files that compile.
func TestContributingCompiles(t *testing.T) {
	var compiled strings.Builder
	for _, file := range []string{"contributing_internal_test.go", "faultd/contributing_internal_test.go"} {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		compiled.Write(b)
	}
	doc, err := os.ReadFile("../CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(doc), "\n## Add a fault\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(blocks) < 2 {
		t.Fatalf("%d blocks of code, want 2 or more", len(blocks))
	}
	// The parameters that belong to package agent are compiled in a test of package faultd.
	unqualified := func(code string) string { return strings.ReplaceAll(code, "agent.", "") }
	for _, b := range blocks {
		if !strings.Contains(unqualified(compiled.String()), unqualified(b[1])) {
			t.Errorf("no test compiles this code:\n%s", b[1])
		}
	}
}
