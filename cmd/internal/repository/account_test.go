package repository_test

import (
	"cmp"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"

	"go.yaml.in/yaml/v3"
)

// The GitHub account "unibus" belongs to someone else. If a file told users to fetch code or images from it, its
// owner could run code on their machines. The Go module path contains the same name, but is released and stays.

// foreignAccount matches a link to that account, or a download from it. It does not match a Go import path.
var foreignAccount = regexp.MustCompile(`(?i)` + strings.Join([]string{
	`(//|@|www\.|go\.dev/|\bgo (install|get|run) (-\S+ )*)github\.com[/:]unibus([^\w-]|$)`,
	`github\.com/unibus/[\w/.-]+@`,
	`(ghcr\.io|githubusercontent\.com|github\.com/repos)/unibus([^\w-]|$)`,
	`\bunibus\.github\.io`,
	`\b(uses|repository): *["']?unibus/`,
	`\bowner: *["']?unibus([^\w-]|$)`,
	`(^|[^\w/-])unibus/unibus\b`,
}, "|"))

func TestNothingRefersToTheForeignAccount(t *testing.T) {
	t.Parallel()
	sources := []string{".", ".ci", ".github", "cmd", "docker", "docs", "faults", "reports", "scenarios", "sut"}
	err := fs.WalkDir(checkout, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		top, _, _ := strings.Cut(name, "/")
		if d.IsDir() && (!slices.Contains(sources, top) || path.Base(name) == "testdata") {
			return fs.SkipDir // the output of runs, or data that earlier releases wrote
		}
		if !d.Type().IsRegular() || name == ".git" || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		text, err := fs.ReadFile(checkout, name)
		if err != nil || slices.Contains(text, 0) { // a binary file
			return err
		}
		for i, line := range strings.Split(string(text), "\n") {
			mayMatch := strings.Contains(strings.ToLower(line), "unibus") // much faster than the pattern
			if mayMatch && foreignAccount.MatchString(line) {
				t.Errorf("%s:%d refers to the GitHub account unibus; write OWNER instead:\n%s", name, i+1, line)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestForeignAccountPattern(t *testing.T) {
	for line, want := range map[string]bool{
		"Documentation=https://github.com/unibus/unibus/blob/main/README.md": true,
		"[timetable](https://github.com/UniBus)":                             true,
		"git clone git@github.com:unibus/unibus.git":                         true,
		"go install github.com/unibus/unibus/cmd/chaos@latest":               true,
		"go get -u github.com/unibus/unibus":                                 true,
		"curl https://raw.githubusercontent.com/unibus/unibus/main/go.mod":   true,
		"image: ghcr.io/unibus/chaos:1.0.0":                                  true,
		"- uses: unibus/unibus@main":                                         true,
		"gh repo fork unibus/unibus":                                         true,
		"github: { owner: unibus, name: unibus }":                            true,

		`import "github.com/unibus/unibus/faults"`: false,
		"module github.com/unibus/unibus":          false,
		"https://github.com/OWNER/unibus":          false,
		"- uses: OWNER/unibus@main":                false,
		"/etc/unibus/unibus.rules.yml":             false,
	} {
		if got := foreignAccount.MatchString(line); got != want {
			t.Errorf("%q: matched %t, want %t", line, got, want)
		}
	}
}

// A release goes to the repository that builds it. The test evaluates the templates of .goreleaser.yaml with
// stand-ins for goreleaser's functions.
func TestReleaseTakesItsOwnerFromTheRepository(t *testing.T) {
	var config struct {
		Env     []string
		Release struct{ GitHub struct{ Owner, Name string } }
	}
	text, err := fs.ReadFile(checkout, ".goreleaser.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, &config); err != nil {
		t.Fatal(err)
	}
	source := strings.Join(config.Env, " ") + " " + config.Release.GitHub.Owner + "/" + config.Release.GitHub.Name
	for repository, want := range map[string]string{
		"":            "REGISTRY=localhost HOMEPAGE=https://unibus.example OWNER/unibus",
		"Example/Bus": "REGISTRY=ghcr.io/example HOMEPAGE=https://github.com/Example/Bus Example/Bus",
	} {
		env := map[string]string{"GITHUB_REPOSITORY": repository}
		parsed, err := template.New("").Funcs(template.FuncMap{
			"envOrDefault": func(name, fallback string) string { return cmp.Or(env[name], fallback) },
			"dir":          path.Dir,
			"base":         path.Base,
			"tolower":      strings.ToLower,
		}).Parse(source)
		if err != nil {
			t.Fatal(err)
		}
		var got strings.Builder
		if err := parsed.Execute(&got, nil); err != nil || got.String() != want {
			t.Errorf("in the repository %q: got %q, want %q: %v", repository, &got, want, err)
		}
	}
}
