package seam

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const repository = "../../../.."

var linkname = regexp.MustCompile(`//go:linkname\s+(\w+)\s+(github\.com/nats-io/nats-server/\S+)`)

// TestServerMatchesLinknames does what the linker does not: it joins symbols by name alone, and a
// call with other types corrupts memory. It covers the whole repository.
func TestServerMatchesLinknames(t *testing.T) {
	t.Parallel()
	server, found := targetsIn(readServer(t).pkg), 0
	err := filepath.WalkDir(repository, func(path string, _ fs.DirEntry, err error) error {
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

	const sendErr, differs = "(*client).sendErr", "but its target is"
	for _, c := range []struct{ declaration, target, refusal string }{
		{"func x(unsafe.Pointer, string)", sendErr, ""},
		{"func x(*client, string)", sendErr, ""},
		{"func x(*stream, string)", sendErr, differs},
		{"func x(unsafe.Pointer, []byte)", sendErr, differs},
		{"func x(unsafe.Pointer)", sendErr, differs},
		{"func x(string, unsafe.Pointer)", sendErr, differs},
		{"func x(*server.Server, string)", sendErr, differs},
		{"func x(unsafe.Pointer, string) error", sendErr, differs},
		{"var x func(unsafe.Pointer, string)", sendErr, differs},
		{"const generated = `func x(unsafe.Pointer, int)`", sendErr, differs},
		{"func y(unsafe.Pointer, string)", sendErr, "no declaration"},
		{"func x(unsafe.Pointer) error", "validateOptions", differs},
		{"func x(unsafe.Pointer) []msgId", "(*msgBlock).tombs", ""},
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
	symbols map[string]symbol // by the linker's names
	imports *types.Package    // has the packages and the private types that a declaration may name
}

type symbol struct {
	variable bool
	typ      types.Type // a method has its receiver as the first parameter
}

func targetsIn(p *types.Package) linkTargets {
	l := linkTargets{map[string]symbol{}, types.NewPackage("p", "p")}
	for _, other := range append(slices.Clip(p.Imports()), p, types.Unsafe) {
		l.imports.Scope().Insert(types.NewPkgName(token.NoPos, l.imports, other.Name(), other))
	}
	for _, name := range p.Scope().Names() {
		switch o := p.Scope().Lookup(name).(type) {
		case *types.Var:
			l.symbols[p.Path()+"."+name] = symbol{true, o.Type()}
		case *types.Func:
			l.symbols[p.Path()+"."+name] = symbol{false, o.Type()}
		case *types.TypeName:
			if !o.Exported() {
				l.imports.Scope().Insert(types.NewTypeName(token.NoPos, l.imports, name, o.Type()))
			}
			l.addMethods(p.Path()+"."+name, o.Type())
			l.addMethods(p.Path()+".(*"+name+")", types.NewPointer(o.Type()))
		}
	}
	return l
}

func (l linkTargets) addMethods(prefix string, receiver types.Type) {
	for m := range types.NewMethodSet(receiver).Methods() {
		s := m.Type().(*types.Signature)
		params := types.NewTuple(slices.AppendSeq([]*types.Var{s.Recv()}, s.Params().Variables())...)
		l.symbols[prefix+"."+m.Obj().Name()] = symbol{false,
			types.NewSignatureType(nil, nil, nil, params, s.Results(), s.Variadic())}
	}
}

// linkable lets unsafe.Pointer stand for a pointer to a private type. Other packages have no namesakes of those.
func linkable(have, want types.Type) bool {
	all := func(a, b *types.Tuple) bool {
		return slices.EqualFunc(slices.Collect(a.Variables()), slices.Collect(b.Variables()),
			func(a, b *types.Var) bool { return linkable(a.Type(), b.Type()) })
	}
	switch want := want.(type) {
	case *types.Signature:
		have, ok := have.(*types.Signature)
		return ok && all(have.Params(), want.Params()) && all(have.Results(), want.Results())
	case *types.Pointer:
		if to, ok := want.Elem().(*types.Named); ok && !to.Obj().Exported() && have == types.Typ[types.UnsafePointer] {
			return true
		}
	}
	return types.Identical(have, want)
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
	for _, d := range all {
		have, err := types.Eval(token.NewFileSet(), l.imports, token.NoPos, types.ExprString(d.typ))
		if err != nil {
			return fmt.Errorf("%s may only use types of nats-server and of its imports: %w", name, err)
		}
		if d.variable != want.variable || !linkable(have.Type, want.typ) {
			return fmt.Errorf("%s is %s, but its target is %s", name, have.Type, want.typ)
		}
	}
	return nil
}

type declaration struct {
	variable bool
	typ      ast.Expr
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
				all = append(all, declaration{false, n.Type})
			}
			return false
		case *ast.ValueSpec:
			if n.Names[0].Name == name && n.Type != nil {
				all = append(all, declaration{true, n.Type})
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
