package repository_test

import (
	"slices"
	"strings"
	"testing"
)

// importablePackages is the number of packages that other modules can import. It may only fall.
const importablePackages = 66

func TestNewPackagesAreInternal(t *testing.T) {
	const format = `{{if and (ne .Name "main") .GoFiles}}{{.ImportPath}}{{end}}`
	all := strings.Fields(output(t, root, []string{"GOOS=linux"}, "go", "list", "-f", format, "./..."))
	importable := slices.DeleteFunc(all, func(path string) bool { return strings.Contains(path+"/", "/internal/") })
	if len(importable) != importablePackages {
		t.Errorf("%d packages are importable, want %d: move a new package below an internal/, or lower the number",
			len(importable), importablePackages)
	}
}
