package repository_test

import (
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"
)

// The tree in ARCHITECTURE.md names only files and folders that exist. Wherever it shows the content of a folder, it
// shows every subfolder that is a package.
func TestArchitecturePageShowsTheTree(t *testing.T) {
	shown := map[string]bool{}
	expanded := map[string]bool{} // the folders whose content the tree shows
	for _, name := range pathsInTree(t) {
		if _, err := fs.Stat(checkout, name); err != nil {
			t.Errorf("the tree in ARCHITECTURE.md: %v", err)
		}
		shown[name] = true
		expanded[path.Dir(name)] = true
	}
	for folder := range expanded {
		sources, err := fs.Glob(checkout, path.Join(folder, "*", "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, source := range sources {
			if dir := path.Dir(source); !shown[dir] {
				t.Errorf("the tree in ARCHITECTURE.md lacks %s/", dir)
				shown[dir] = true // report each package once
			}
		}
	}
}

// pathsInTree returns the path of each file and folder in the tree. A line of the tree has names, optionally followed
// by two or more spaces and a description. The content of a folder is indented by two further spaces.
func pathsInTree(t *testing.T) (paths []string) {
	t.Helper()
	page, err := fs.ReadFile(checkout, "ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	block := regexp.MustCompile("(?s)```text\n(cmd/\n.*?)```").FindSubmatch(page)
	if block == nil {
		t.Fatal("ARCHITECTURE.md has no code block whose first line is cmd/")
	}
	parents := []string{"."} // by depth
	for line := range strings.Lines(string(block[1])) {
		unindented := strings.TrimLeft(line, " ")
		depth := (len(line) - len(unindented)) / 2
		if depth >= len(parents) {
			t.Fatalf("this line of the tree in ARCHITECTURE.md is indented too far: %s", line)
		}
		names, _, _ := strings.Cut(unindented, "  ")
		for name := range strings.FieldsSeq(names) {
			full := path.Join(parents[depth], strings.TrimSuffix(name, "*"))
			paths = append(paths, full)
			parents = append(parents[:depth+1], full)
		}
	}
	return paths
}
