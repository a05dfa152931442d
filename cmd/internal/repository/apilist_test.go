package repository_test

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// api is what packages export, as lines of the form "NAME WHAT-IT-IS". The lines leave out what a
// caller cannot depend on: names of parameters, and which alias spells a type.
type api struct {
	lines   []string
	implied []string          // lines that a release may have stored, and that follow from lines
	aliases map[string]string // the type that each alias stands for
}

// loadAPI reads the importable packages of the checkout in dir from the compiler's export data.
func loadAPI(t *testing.T, dir string) *api {
	t.Helper()
	// With the flags of 'make test', all of it is in the build cache.
	cmd := exec.Command("go", "list", "-trimpath", "-export", "-f",
		`{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{"\t"}}{{.Export}}{{"\t"}}{{.Dir}}{{"\n"}}{{end}}`, "./...")
	cmd.Dir, cmd.Stderr, cmd.Env = dir, os.Stderr, append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(strings.TrimSpace(line), "\t")
		if !strings.Contains(fields[0]+"/", "/internal/") {
			exports[fields[0]] = fields[1]
			_, _ = os.ReadDir(fields[2]) // so that 'go test' forgets its cached result when a file changes
		}
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc",
		func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	a := &api{aliases: map[string]string{}}
	for _, path := range slices.Sorted(maps.Keys(exports)) {
		p, err := compiled.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		a.addPackage(p)
	}
	return a
}

func (a *api) add(words ...string) { a.lines = append(a.lines, strings.Join(words, " ")) }

func (a *api) addPackage(p *types.Package) {
	// The root embeds the module's source, which no package below internal/ can. That is all it has.
	if p.Path()+"/" == module && slices.Equal(p.Scope().Names(), []string{"Source"}) {
		return
	}
	a.add(shortPath(p), "package")
	for _, short := range p.Scope().Names() {
		if !token.IsExported(short) {
			continue
		}
		name := shortPath(p) + "." + short
		switch o := p.Scope().Lookup(short).(type) {
		case *types.Const:
			// The values of an enumeration are stored and sent. Limits and format versions may move.
			if n, ok := types.Unalias(o.Type()).(*types.Named); ok && inModule(n.Obj()) {
				a.add(name, "const", spell(n), "=", o.Val().ExactString())
			} else {
				a.add(name, "const", spell(o.Type()))
			}
		case *types.Var:
			a.add(name, "var", spell(o.Type()))
		case *types.Func:
			a.add(name, spell(o.Type()))
		case *types.TypeName:
			a.addType(name, o)
		}
	}
}

func (a *api) addType(name string, o *types.TypeName) {
	typ := types.Unalias(o.Type())
	if o.IsAlias() {
		a.aliases[name] = spell(typ)
		a.add(name, "alias", spell(typ))
	} else {
		a.implied = append(a.implied, name+" alias "+name)
	}
	kind := "type"
	if n, ok := typ.(*types.Named); ok {
		kind += spellTypeParams(n.TypeParams())
	}
	switch u := typ.Underlying().(type) {
	case *types.Struct:
		a.add(name, kind, "struct")
		for _, field := range fieldNames(u, map[*types.Struct]bool{}) {
			if f, index, _ := types.LookupFieldOrMethod(typ, true, nil, field); f != nil {
				if v, ok := f.(*types.Var); ok {
					a.addField(name+"."+field, v, len(index) > 1)
				}
			}
		}
	default: // an interface is spelled whole, so that a method which it gains is a change
		a.add(name, kind, spell(u))
	}
	values := types.NewMethodSet(typ)
	for m := range types.NewMethodSet(types.NewPointer(typ)).Methods() {
		if f := m.Obj(); f.Exported() && inModule(f) {
			member, signature := name+"."+f.Name(), spell(m.Type())
			if values.Lookup(nil, f.Name()) == nil {
				a.add(member, "pointer-method", signature)
			} else {
				a.add(member, "method", signature)
				a.implied = append(a.implied, member+" pointer-method "+signature)
			}
		}
	}
}

// addField tells promoted fields from the struct's own, which a composite literal can name too.
func (a *api) addField(name string, f *types.Var, promoted bool) {
	kind := "field "
	if f.Embedded() {
		a.implied = append(a.implied, name+" field "+spell(f.Type()))
		kind = "embedded "
	}
	if line := name + " promoted " + spell(f.Type()); promoted {
		a.add(line)
	} else {
		a.add(name, kind+spell(f.Type()))
		a.implied = append(a.implied, line)
	}
}

// fieldNames lists the exported fields of s and of what it embeds, as far as this module declares
// them.
func fieldNames(s *types.Struct, seen map[*types.Struct]bool) []string {
	seen[s] = true
	var names []string
	for f := range s.Fields() {
		if f.Exported() && inModule(f) {
			names = append(names, f.Name())
		}
		typ := f.Type().Underlying()
		if p, ok := typ.(*types.Pointer); ok {
			typ = p.Elem().Underlying()
		}
		if inner, ok := typ.(*types.Struct); ok && f.Embedded() && !seen[inner] {
			names = append(names, fieldNames(inner, seen)...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func inModule(o types.Object) bool {
	return o.Pkg() != nil && strings.HasPrefix(o.Pkg().Path(), module)
}

func shortPath(p *types.Package) string { return strings.TrimPrefix(p.Path(), module) }

// spell writes a type with all aliases resolved.
func spell(typ types.Type) string {
	switch t := types.Unalias(typ).(type) {
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte is uint8
	case *types.Pointer:
		return "*" + spell(t.Elem())
	case *types.Slice:
		return "[]" + spell(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), spell(t.Elem()))
	case *types.Map:
		return "map[" + spell(t.Key()) + "]" + spell(t.Elem())
	case *types.Chan:
		arrow := map[types.ChanDir]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}
		return arrow[t.Dir()] + spell(t.Elem())
	case *types.TypeParam:
		return fmt.Sprint("$", t.Index())
	case *types.Signature:
		return spellSignature(t)
	case *types.Struct:
		return "struct{" + join(slices.Collect(t.Fields()), spellMember) + "}"
	case *types.Interface:
		if t.IsMethodSet() {
			return "interface{" + join(slices.Collect(t.Methods()), spellMember) + "}"
		}
	case *types.Named:
		name := t.Obj().Name()
		if p := t.Obj().Pkg(); p != nil {
			name = shortPath(p) + "." + name
		}
		if name == "encoding/json/jsontext.Value" {
			name = "encoding/json.RawMessage" // an alias of it since Go 1.27
		}
		if t.TypeArgs().Len() > 0 {
			name += "[" + join(slices.Collect(t.TypeArgs().Types()), spell) + "]"
		}
		return name
	}
	return types.TypeString(typ, shortPath)
}

func spellMember[O types.Object](o O) string { return o.Name() + " " + spell(o.Type()) }

func spellSignature(s *types.Signature) string {
	typeOf := func(v *types.Var) string { return spell(v.Type()) }
	text := "func" + spellTypeParams(s.TypeParams()) + "(" + join(slices.Collect(s.Params().Variables()), typeOf)
	if s.Variadic() {
		text += " ..."
	}
	if s.Results().Len() > 0 {
		text += ") (" + join(slices.Collect(s.Results().Variables()), typeOf)
	}
	return text + ")"
}

func spellTypeParams(l *types.TypeParamList) string {
	if l.Len() == 0 {
		return ""
	}
	constraint := func(p *types.TypeParam) string { return spell(p.Constraint()) }
	return "[" + join(slices.Collect(l.TypeParams()), constraint) + "]"
}

func join[T any](items []T, text func(T) string) string {
	var parts []string
	for _, item := range items {
		parts = append(parts, text(item))
	}
	return strings.Join(parts, ", ")
}

var qualifiedName = regexp.MustCompile(`[\w./-]+\.[A-Z]\w*`)

// internalFolders matches the folders between internal/ and a type's package. A program outside the module cannot
// import that package, so it cannot depend on where the package is.
var internalFolders = regexp.MustCompile(`/internal/(?:[\w-]+/)+`)

func withoutInternalFolders(line string) string {
	return internalFolders.ReplaceAllString(line, "/internal/")
}

// broken returns the names whose stored lines do not hold any more, each with what it was. A type
// that has moved is the same type if an alias stands in its old place.
func (a *api) broken(stored []string) map[string]string {
	holds := map[string]bool{}
	for _, line := range slices.Concat(a.lines, a.implied) {
		holds[withoutInternalFolders(line)] = true
	}
	broken := map[string]string{}
	for _, line := range stored {
		name, was, _ := strings.Cut(line, " ")
		moved := qualifiedName.ReplaceAllStringFunc(was, func(typ string) string { return cmp.Or(a.aliases[typ], typ) })
		if !holds[withoutInternalFolders(line)] && !holds[withoutInternalFolders(name+" "+moved)] {
			broken[name] = was
		}
	}
	return broken
}

func (a *api) describe(name string) string {
	var found []string
	for _, line := range a.lines {
		if what, ok := strings.CutPrefix(line, name+" "); ok {
			found = append(found, what)
		}
	}
	return cmp.Or(strings.Join(found, ", "), "gone")
}

func TestAnInternalPackageMayMoveButNotChangeItsTypes(t *testing.T) {
	released := []string{"p.F func() (p/internal/bugs.Failure)"}
	for today, wantBroken := range map[string]int{
		"p.F func() (p/internal/explore/bugs.Failure)": 0,
		"p.F func() (p/internal/explore/bugs.Symptom)": 1,
		"p.F func() (p/internal/explore/raft.Failure)": 1,
	} {
		if broken := (&api{lines: []string{today}}).broken(released); len(broken) != wantBroken {
			t.Errorf("%s breaks %v, want %d names", today, broken, wantBroken)
		}
	}
}

func TestWhatBreaksAGoAPI(t *testing.T) {
	parse := func(source string) *api {
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, "p.go", "package p;"+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		p, err := new(types.Config).Check(module+"p", files, []*ast.File{file}, nil)
		if err != nil {
			t.Fatal(err)
		}
		a := &api{aliases: map[string]string{}}
		a.addPackage(p)
		return a
	}
	for _, c := range []struct{ before, after, broken string }{
		{"func F(a int) {}", "func F(b int) {}; func G() {}", ""},
		{"func F() {}", "func f() {}", "p.F"},
		{"func F(int) {}", "func F(int64) {}", "p.F"},
		{"func F([]int) {}", "func F(...int) {}", "p.F"},
		{"func F[T any](T) {}", "func F[U any](U) {}", ""},
		{"func F[T any](T) {}", "func F[T comparable](T) {}", "p.F"},
		{"var V int", "const V int = 1", "p.V"},
		{"const Limit = 1", "const Limit = 2", ""},
		{"type K int; const A K = 1", "type K int; const A K = 2", "p.A"},
		{"type T struct{ A int }", "type T struct{ A, B int }", ""},
		{"type T struct{ A, B int }", "type T struct{ A string }", "p.T.A p.T.B"},
		{"type T struct{ A int }", "type T struct{ e }; type e struct{ A int }", "p.T.A"},
		{"type T struct{ e }; type e struct{ A int }", "type T struct{ A int }", ""},
		{"type T struct{ e }; type e struct{ A int }", "type T struct{}", "p.T.A"},
		{"type T int; func (*T) M() {}", "type T int; func (T) M() {}", ""},
		{"type T int; func (T) M() {}", "type T int; func (*T) M() {}", "p.T.M"},
		{"type I interface{ M() }", "type I interface{ M(); N() }", "p.I"},
		{"type T struct{ A int }; func F(*T) {}", "type U struct{ A int }; type T = U; func F(*U) {}", ""},
		{"type T int; func F(T) {}", "type T int; type U int; func F(U) {}", "p.F"},
		{"type T int; type U = T", "type U int; type T = U", ""},
		{"type T int; type U = T", "type T int; type U int", "p.U"},
	} {
		broken := parse(c.after).broken(parse(c.before).lines)
		if got := strings.Join(slices.Sorted(maps.Keys(broken)), " "); got != c.broken {
			t.Errorf("from %q to %q breaks %q, want %q", c.before, c.after, got, c.broken)
		}
	}
}
