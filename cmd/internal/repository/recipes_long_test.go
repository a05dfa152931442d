//go:build long

package repository_test

import (
	"errors"
	"fmt"
	"go/format"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A recipeBlock is a fenced block of CONTRIBUTING.md. One with a language edits the file whose name
// ends the sentence before it. One without has commands.
type recipeBlock struct{ file, language, text string }

var fencedBlock = regexp.MustCompile("(?s)(?:`([^`\n]+)`:)?\n\n```(\\w*)\n(.*?)```")

// TestRecipes follows CONTRIBUTING.md in a copy of the tree. All edits come first, so that each package
// compiles once. The commands that regenerate the manual's tables come next, because one recipe's tests would
// otherwise find the other recipe's table outdated.
func TestRecipes(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles the harness")
	}
	tree := copyCheckout(t)
	var updates, checks []string
	for _, command := range slices.Concat(applyRecipe(t, tree, "Add a fault"), applyRecipe(t, tree, "Add a scenario")) {
		if strings.Contains(command, " -update") {
			updates = append(updates, command)
		} else {
			checks = append(checks, command)
		}
	}
	for _, command := range slices.Concat(updates, checks) {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
		// With these flags the copy shares the build cache with 'make test'.
		cmd.Dir, cmd.Env = tree, append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off",
			"GOFLAGS=-trimpath -buildvcs=false -vet=off")
		out, err := cmd.CombinedOutput()
		t.Logf("%s%s", command, out)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(out), "[no test") {
			t.Error("the command runs no test in one of its packages")
		}
	}
}

// applyRecipe makes the edits of a section, and returns its commands. It leaves out those of make, which
// need a cluster.
func applyRecipe(t *testing.T, tree, heading string) (commands []string) {
	t.Helper()
	page, err := fs.ReadFile(checkout, "CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := fencedBlock.FindAllStringSubmatch(section, -1)
	if 2*len(blocks) != strings.Count(section, "```") {
		t.Fatalf("%s: each block must follow an empty line, and must not be indented", heading)
	}
	for _, m := range blocks {
		b := recipeBlock{file: m[1], language: m[2], text: m[3]}
		if b.language == "" {
			commands = slices.AppendSeq(commands, strings.Lines(b.text))
		} else if err := b.edit(tree); err != nil {
			t.Fatalf("%s: edit %q: %v\n%s", heading, b.file, err, b.text)
		}
	}
	commands = slices.DeleteFunc(commands, func(line string) bool { return strings.HasPrefix(line, "make ") })
	if len(commands) == 0 {
		t.Fatalf("CONTRIBUTING.md has no section %q with commands", heading)
	}
	return commands
}

// edit applies a diff. Other text becomes a new file, or the end of one that exists.
func (b recipeBlock) edit(tree string) error {
	if b.file == "" {
		return errors.New("the sentence before the block does not end with the name of a file")
	}
	file := filepath.Join(tree, b.file)
	old, err := os.ReadFile(file)
	var text string
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case b.language == "diff":
		if text, err = applyDiff(string(old), b.text); err != nil {
			return err
		}
	case len(old) == 0:
		text = b.text
	default:
		text = string(old) + "\n" + b.text
	}
	if filepath.Ext(file) == ".go" {
		if formatted, err := format.Source([]byte(text)); string(formatted) != text {
			return errors.Join(errors.New("gofmt does not accept the result"), err)
		}
	}
	return os.WriteFile(file, []byte(text), 0o644)
}

// applyDiff applies one hunk without a header.
func applyDiff(text, hunk string) (string, error) {
	var before, after string
	for line := range strings.Lines(hunk) {
		if line[0] != '+' {
			before += line[1:]
		}
		if line[0] != '-' {
			after += line[1:]
		}
	}
	if n := strings.Count(text, before); n != 1 {
		return "", fmt.Errorf("the diff fits in %d places", n)
	}
	return strings.Replace(text, before, after, 1), nil
}

// copyCheckout copies the module with its tests and pages. It leaves out what builds and runs write at the
// top, and all but the Go files below sut/deploy, where operators keep secrets.
func copyCheckout(t *testing.T) string {
	t.Helper()
	tree := t.TempDir()
	copyFile := func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		if within(name, []string{"sut/deploy"}) && filepath.Ext(name) != ".go" {
			return nil
		}
		content, err := fs.ReadFile(checkout, name)
		if err != nil {
			return err
		}
		to := filepath.Join(tree, name)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		return os.WriteFile(to, content, 0o644)
	}
	tops := []string{"go.mod", "go.sum", "source.go", "cmd", "docker", "docs", "faults", "reports", "scenarios", "sut"}
	for _, top := range append(tops, glob(t, checkout, "*.md")...) {
		if err := fs.WalkDir(checkout, top, copyFile); err != nil {
			t.Fatal(err)
		}
	}
	return tree
}
