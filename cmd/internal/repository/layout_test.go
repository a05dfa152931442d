package repository_test

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A node is a package of this module, with the packages of this module that it imports outside its tests. Paths are
// relative to the module's root, which is ".".
type node struct {
	path, name string
	imports    []string
}

// importGraph returns the packages that have more than tests, as they are built for Linux.
func importGraph(t *testing.T) (graph []node) {
	t.Helper()
	const format = `{{if .GoFiles}}{{.Name}} {{.ImportPath}} {{join .Imports " "}}{{end}}`
	for line := range strings.Lines(output(t, root, []string{"GOOS=linux"}, "go", "list", "-f", format, "./...")) {
		name, rest, _ := strings.Cut(line, " ")
		var paths []string
		for importPath := range strings.FieldsSeq(rest) {
			if importPath+"/" == module {
				paths = append(paths, ".")
			} else if path, ours := strings.CutPrefix(importPath, module); ours {
				paths = append(paths, path)
			}
		}
		graph = append(graph, node{path: paths[0], name: name, imports: paths[1:]})
	}
	return graph
}

func topFolder(path string) string {
	folder, _, _ := strings.Cut(path, "/")
	return folder
}

// mayImport lists what each top-level folder may import from the others. It puts the folders in a strict order, so
// that a reader can understand each one without the folders above it. The root package embeds the module's source.
var mayImport = map[string][]string{
	".":         {},
	"sut":       {},
	"reports":   {"sut"},
	"docker":    {"sut"},
	"faults":    {"sut", "reports/history"},
	"scenarios": {"sut", "reports", "docker", "faults"},
	"cmd":       {"sut", "reports", "docker", "faults", "scenarios", "."},
}

func TestTopLevelFoldersImportDownwards(t *testing.T) {
	for _, p := range importGraph(t) {
		folder := topFolder(p.path)
		lower, known := mayImport[folder]
		if !known {
			t.Errorf("%s is in a new top-level folder: move it into one of the existing folders", p.path)
			continue
		}
		for _, imported := range p.imports {
			if topFolder(imported) != folder && !within(imported, lower) {
				t.Errorf("%s imports %s, but %s may import only %q", p.path, imported, folder, lower)
			}
		}
	}
}

// testsMayAlsoImport lists what the tests of a top-level folder may import in addition to [mayImport].
var testsMayAlsoImport = map[string][]string{
	"docker":  {"faults", "reports/history"}, // the backend is tested with a real fault
	"reports": {"faults"},                    // the tables that name faults are compared with the faults' definitions
}

// The test parses the files instead of asking the go command, so that it covers all build tags and platforms.
func TestTestFilesImportDownwards(t *testing.T) {
	for folder, lower := range mayImport {
		allowed := slices.Concat([]string{folder}, lower, testsMayAlsoImport[folder])
		for _, file := range testFiles(t, folder) {
			for _, imported := range moduleImports(t, file) {
				if !within(imported, allowed) {
					t.Errorf("%s imports %s, but the tests of %s may import only %q", file, imported, folder, allowed)
				}
			}
		}
	}
}

// testFiles returns the test files of a top-level folder. For ".", it returns only those of the root package.
func testFiles(t *testing.T, folder string) (files []string) {
	t.Helper()
	err := fs.WalkDir(checkout, folder, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == "testdata" || topFolder(name) != folder):
			return fs.SkipDir
		case strings.HasSuffix(name, "_test.go"):
			files = append(files, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// moduleImports returns the packages of this module that a Go file imports, relative to the module's root.
func moduleImports(t *testing.T, file string) (imports []string) {
	t.Helper()
	parsed, err := parser.ParseFile(token.NewFileSet(), path.Join(root, file), nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	for _, spec := range parsed.Imports {
		if relative, ours := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`)+"/", module); ours {
			imports = append(imports, path.Clean(relative))
		}
	}
	return imports
}

// maxImportable limits the number of packages that other modules can import.
const maxImportable = 66

// A package outside "internal" is named in the manual, or another top-level folder imports it.
func TestPackagesAreImportableForAReason(t *testing.T) {
	graph, manual := importGraph(t), manualText(t)
	importable := 0
	for _, p := range graph {
		if p.name == "main" || slices.Contains(strings.Split(p.path, "/"), "internal") {
			continue
		}
		importable++
		shared := slices.ContainsFunc(graph, func(other node) bool {
			return topFolder(other.path) != topFolder(p.path) && slices.Contains(other.imports, p.path)
		})
		// The path of a file or folder below the package does not name the package.
		named := regexp.MustCompile(`\b` + regexp.QuoteMeta(p.path) + `[^\w/-]`)
		if !shared && !named.Match(manual) {
			t.Errorf("the manual does not name %s, and no other top-level folder imports it: move it below an internal/",
				p.path)
		}
	}
	if importable > maxImportable {
		t.Errorf("%d packages are importable, want at most %d: move one below an internal/", importable, maxImportable)
	}
}

// manualText joins the pages for users and contributors. It leaves out ARCHITECTURE.md, which names packages whether
// or not they are meant to be imported.
func manualText(t *testing.T) (text []byte) {
	t.Helper()
	pages, err := fs.Glob(checkout, "docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range append(pages, "README.md", "CONTRIBUTING.md") {
		content, err := fs.ReadFile(checkout, page)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, content...)
	}
	return text
}
