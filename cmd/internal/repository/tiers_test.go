package repository_test

import (
	"io/fs"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var testFunction = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)\w*)\(`)

// testsWith returns the names of the tests that these build tags compile, by folder.
func testsWith(t *testing.T, tags string) map[string][]string {
	t.Helper()
	const format = `{{range .TestGoFiles}}{{$.ImportPath}}/{{.}} {{end}}
		{{range .XTestGoFiles}}{{$.ImportPath}}/{{.}} {{end}}`
	tests := map[string][]string{}
	files := output(t, root, nil, "go", "list", "-find", "-tags="+tags, "-f", format, "./...")
	for file := range strings.FieldsSeq(files) {
		file = strings.TrimPrefix(file, module)
		source, err := fs.ReadFile(checkout, file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range testFunction.FindAllStringSubmatch(string(source), -1) {
			if m[1] != "TestMain" {
				tests[path.Dir(file)] = append(tests[path.Dir(file)], m[1])
			}
		}
	}
	return tests
}

// longTier returns the pattern and the folders that 'make test-long' gives to 'go test'.
func longTier(t *testing.T) (names *regexp.Regexp, folders []string) {
	t.Helper()
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("make is not installed")
	}
	var pattern string
	for command := range strings.Lines(output(t, root, nil, "make", "-sn", "test-long", "NATS=")) {
		_, arguments, _ := strings.Cut(command, " -run '")
		pattern, arguments, _ = strings.Cut(arguments, "'")
		for folder := range strings.FieldsSeq(arguments) {
			folders = append(folders, path.Clean(folder))
		}
	}
	return regexp.MustCompile(pattern), folders
}

func TestEachTestIsInOneTier(t *testing.T) {
	t.Parallel()
	quick := testsWith(t, "")
	longNames, longFolders := longTier(t)
	for folder, names := range testsWith(t, "long") {
		if len(quick[folder]) == 0 {
			t.Errorf("%s has only long tests: 'make test' must test every package", folder)
		}
		for _, name := range names {
			inQuick := slices.Contains(quick[folder], name)
			inLong := slices.Contains(longFolders, folder) && longNames.MatchString(name)
			switch {
			case inQuick && inLong:
				t.Errorf("%s: %s runs in both tiers, because a long test of another package has its name", folder, name)
			case !inQuick && !inLong:
				t.Errorf("%s: %s runs in no tier: begin its file with '//go:build long'", folder, name)
			}
		}
	}
}
