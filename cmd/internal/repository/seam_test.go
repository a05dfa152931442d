package repository_test

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const seamDir = "sut/membershipd/internal/seam"

// linknameCeiling is the number of the daemon's linknames into nats-server. It may only fall.
const linknameCeiling = 117

var serverLink = regexp.MustCompile(`(?m)^//go:linkname\s+\w+\s+(github\.com/nats-io/\S+)`)

// TestOnlyTheSeamReachesIntoTheServer reads the daemon's production code, for all build tags.
func TestOnlyTheSeamReachesIntoTheServer(t *testing.T) {
	t.Parallel()
	linked := map[string]bool{}
	visit := func(name string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") ||
			filepath.Dir(name) == seamDir+"/seamtest" {
			return err
		}
		source, err := fs.ReadFile(checkout, name)
		for _, breach := range breaches(t, name, string(source)) {
			t.Errorf("%s has %s: use a typed function of %s", name, breach, seamDir)
		}
		for _, link := range serverLink.FindAllStringSubmatch(string(source), -1) {
			if linked[link[1]] {
				t.Errorf("%s is linked twice", link[1])
			}
			linked[link[1]] = true
		}
		return err
	}
	err := errors.Join(fs.WalkDir(checkout, "sut/membershipd", visit), fs.WalkDir(checkout, "cmd/membershipd", visit))
	if err != nil {
		t.Fatal(err)
	}
	if len(linked) != linknameCeiling {
		t.Errorf("the daemon has %d linknames, not %d: remove one for each new one, or lower the ceiling", len(linked),
			linknameCeiling)
	}
}

func TestBreachesOfTheSeamAreFound(t *testing.T) {
	t.Parallel()
	const outside, inside = "sut/membershipd/internal/users/x.go", seamDir + "/x.go"
	for code, name := range map[string]string{
		`import u "unsafe"`:                          outside,
		`func (l logger) Noticef(string, ...any) {}`: outside,
		`var _ = v.Field(1).Addr().UnsafePointer()`:  outside,
		`var _ = v.FieldByName("mu")`:                inside,
		`import "` + module + seamDir + `/seamtest"`: inside,
		"//go:linkname f github.com/nats-io/x.f":     inside,
		`func Open() unsafe.Pointer`:                 inside,
		`type Value struct{ V reflect.Value }`:       inside,
	} {
		if got := breaches(t, name, "package p\n"+code); len(got) != 1 {
			t.Errorf("%s in %s: found %q", code, name, got)
		}
	}
}

// onlyIn says where the daemon may spell an import or a name.
var onlyIn = map[string]string{
	`"unsafe"`: seamDir, "UnsafePointer": seamDir, "UnsafeAddr": seamDir, "NewAt": seamDir,
	"Noticef": seamDir, "SetLogger": seamDir, "SetLoggerV2": seamDir,
	"FieldByName": seamDir + "/fields.go", "FieldByNameFunc": seamDir + "/fields.go",
	"go:linkname": seamDir + "/links.go", `"` + module + seamDir + `/seamtest"`: seamDir + "/seamtest",
}

func breaches(t *testing.T, name, source string) (found []string) {
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	spells := func(word string) {
		if place, limited := onlyIn[word]; limited && !within(name, []string{place}) {
			found = append(found, word)
		}
	}
	if serverLink.MatchString(source) {
		spells("go:linkname")
	}
	for _, i := range file.Imports {
		if i.Name.String() != "_" {
			spells(i.Path.Value)
		}
	}
	for node := range ast.Preorder(file) {
		if id, ok := node.(*ast.Ident); ok {
			spells(id.Name)
		}
	}
	if filepath.Dir(name) == seamDir && ast.FileExports(file) {
		ast.Inspect(file, func(node ast.Node) bool {
			if id, ok := node.(*ast.Ident); ok && (id.Name == "unsafe" || id.Name == "reflect") {
				found = append(found, "an exported name with a type of "+id.Name)
			}
			_, isBody := node.(*ast.BlockStmt)
			return !isBody
		})
	}
	return found
}
