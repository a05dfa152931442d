package repository_test

import (
	"cmp"
	"io/fs"
	"path"
	"strings"
	"testing"
	"text/template"

	"go.yaml.in/yaml/v3"
)

// The GitHub account "unibus" belongs to someone else. If a file told users to fetch code or images from it, its
// owner could run code on their machines. The Go module path contains the same name, but is released and stays.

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
