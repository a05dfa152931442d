package unibus_test

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const natsServer = "github.com/nats-io/nats-server/v2/server"

var (
	linkname       = regexp.MustCompile(`//go:linkname\s+(\w+)\s+(github\.com/nats-io/nats-server/\S+)`)
	privatePointer = regexp.MustCompile(`\*` + regexp.QuoteMeta(natsServer) + `\.[a-z_]\w*`)
)

// TestLinknamesMatchTheirTargets does what the linker does not: it joins symbols by name alone, and a
// call with other types corrupts memory. unsafe.Pointer stands for a pointer to a private type.
func TestLinknamesMatchTheirTargets(t *testing.T) {
	server, found := loadServer(t), 0
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(strings.TrimSuffix(path, ".txt")) != ".go" {
			return err
		}
		source, err := os.ReadFile(path)
		for _, link := range linkname.FindAllStringSubmatch(string(source), -1) {
			found++
			if err := server.compare(string(source), link[1], link[2]); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
		return err
	})
	if err != nil || found == 0 {
		t.Fatalf("found %d linknames: %v", found, err)
	}
	t.Logf("compared %d linknames", found)

	const sendErr, differs = "(*client).sendErr", "but its target is"
	for _, c := range []struct{ declaration, target, refusal string }{
		{"func x(unsafe.Pointer, string)", sendErr, ""},
		{"func x(unsafe.Pointer, []byte)", sendErr, differs},
		{"func x(unsafe.Pointer)", sendErr, differs},
		{"func x(string, unsafe.Pointer)", sendErr, differs},
		{"func x(*server.Server, string)", sendErr, differs},
		{"func x(unsafe.Pointer, string) error", sendErr, differs},
		{"var x func(unsafe.Pointer, string)", sendErr, differs},
		{"const generated = `func x(unsafe.Pointer, int)`", sendErr, differs},
		{"func y(unsafe.Pointer, string)", sendErr, "no declaration"},
		{"func x(unsafe.Pointer) error", "validateOptions", differs},
		{"func x(unsafe.Pointer) []struct{ seq uint64; ts int64 }", "(*msgBlock).tombs", ""},
		{"func x(unsafe.Pointer) []struct{ seq uint64 }", "(*msgBlock).tombs", differs},
		{"var x time.Duration", "hbInterval", ""},
		{"var x int32", "hbInterval", differs},
		{"var x time.Duration", "hbIntervalDefault", "no function or variable"},
	} {
		err := server.compare(c.declaration, "x", natsServer+"."+c.target)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

// linkTargets are the functions, methods and variables of nats-server.
type linkTargets struct {
	symbols map[string]string // their types, by the linker's names
	fields  *strings.Replacer // spells out the private structs in slices
	imports *types.Package    // has the packages that a declaration may name
}

// loadServer checks the source, because the compiler's export data lacks private names.
func loadServer(t *testing.T) linkTargets {
	exports := map[string]string{}
	for line := range strings.Lines(output(t, ".", []string{"CGO_ENABLED=0"}, "go", "list", "-trimpath", "-export",
		"-deps", "-f", "{{.ImportPath}} {{.Export}}", natsServer)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	var files []*ast.File
	source, set := list(t, natsServer)[0], token.NewFileSet()
	for _, name := range source.GoFiles {
		file, err := parser.ParseFile(set, filepath.Join(source.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	config := types.Config{IgnoreFuncBodies: true, Importer: importer.ForCompiler(set, "gc",
		func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	server, err := config.Check(natsServer, set, files, nil)
	if err != nil {
		t.Fatal(err)
	}
	imports := types.NewPackage("p", "p")
	for _, p := range append(server.Imports(), server, types.Unsafe) {
		imports.Scope().Insert(types.NewPkgName(token.NoPos, imports, p.Name(), p))
	}
	var fields []string
	for _, name := range server.Scope().Names() {
		if o, ok := server.Scope().Lookup(name).(*types.TypeName); ok && !o.Exported() {
			fields = append(fields, "([]"+spell(o.Type())+")", "([]"+spell(o.Type().Underlying())+")")
		}
	}
	return linkTargets{symbolsOf(server), strings.NewReplacer(fields...), imports}
}

func symbolsOf(p *types.Package) map[string]string {
	symbols := map[string]string{}
	for _, name := range p.Scope().Names() {
		switch o := p.Scope().Lookup(name).(type) {
		case *types.Var:
			symbols[p.Path()+"."+name] = "var " + spell(o.Type())
		case *types.Func:
			symbols[p.Path()+"."+name] = spell(o.Type())
		case *types.TypeName:
			receivers := map[string]types.Type{name: o.Type(), "(*" + name + ")": types.NewPointer(o.Type())}
			for symbol, receiver := range receivers {
				for m := range types.NewMethodSet(receiver).Methods() {
					s := m.Type().(*types.Signature)
					params := types.NewTuple(slices.AppendSeq([]*types.Var{s.Recv()}, s.Params().Variables())...)
					symbols[p.Path()+"."+symbol+"."+m.Obj().Name()] = spell(
						types.NewSignatureType(nil, nil, nil, params, s.Results(), s.Variadic()))
				}
			}
		}
	}
	return symbols
}

// compare fails unless source declares name with the type of the target.
func (l linkTargets) compare(source, name, target string) error {
	want, ok := l.symbols[target]
	if !ok {
		return fmt.Errorf("%s: there is no function or variable %s", name, target)
	}
	all := declarations(source, name)
	if len(all) == 0 {
		return fmt.Errorf("%s has no declaration with a type and without a body", name)
	}
	opaque := spell(types.Typ[types.UnsafePointer])
	for _, d := range all {
		have, err := types.Eval(token.NewFileSet(), l.imports, token.NoPos, types.ExprString(d.typ))
		if err != nil {
			return fmt.Errorf("%s may only use types of nats-server and of its imports: %w", name, err)
		}
		if is := d.prefix + spell(have.Type); is != privatePointer.ReplaceAllString(l.fields.Replace(want), opaque) {
			return fmt.Errorf("%s is %s, but its target is %s", name, is, want)
		}
	}
	return nil
}

type declaration struct {
	prefix string // "var " for a variable
	typ    ast.Expr
}

// declarations also looks into strings, which may be the source of another program.
func declarations(source, name string) (all []declaration) {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		file, err = parser.ParseFile(token.NewFileSet(), "", "package p\n"+source, parser.SkipObjectResolution)
	}
	if err != nil {
		return nil
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Name.Name == name && n.Body == nil {
				all = append(all, declaration{"", n.Type})
			}
			return false
		case *ast.ValueSpec:
			if n.Names[0].Name == name && n.Type != nil {
				all = append(all, declaration{"var ", n.Type})
			}
		case *ast.BasicLit:
			if text, err := strconv.Unquote(n.Value); err == nil {
				all = append(all, declarations(text, name)...)
			}
		}
		return true
	})
	return all
}
