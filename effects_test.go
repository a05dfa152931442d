package unibus_test

import (
	"go/ast"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
)

// Functions of other modules that change state, by their full names.
var (
	changesReceiver = regexp.MustCompile(`^\(\*sync/atomic\.\S+\)\.(Add|Store|Swap|CompareAndSwap)$|` +
		`^\(\*sync\.\w+\)\.(Try\w+|Store|Swap|Delete|CompareAnd\w+|Load(Or|And)\w+)$`)
	changesWorld = regexp.MustCompile(`^os\.(Remove|RemoveAll|Rename|Link|WriteFile|Truncate)$|` +
		`^\(\*os\.File\)\.(Write\w*|Sync|Truncate)$|` +
		`server\.RaftNode\)\.(Propose\w*|ForwardProposal|StepDown|Campaign\w*|InstallSnapshot)$|` +
		`server\.StreamStore\)\.(Store\w+|RemoveMsg|Purge\w*|Compact|Truncate|Flush\w+)$`)
)

// An effect is what a function changes. A larger one includes the smaller.
type effect int

const (
	noEffect   effect = iota
	onReceiver        // what its receiver holds
	onWorld           // files, a Raft log or a stream
)

// effects has the effect of each function. It does not see through interfaces, function values and
// linknames, nor changes of arguments.
type effects map[*types.Func]effect

// A function is a declaration with the types of its package.
type function struct {
	*ast.FuncDecl
	info *types.Info
}

func (f function) object() *types.Func { return f.info.Defs[f.Name].(*types.Func) }

// inReceiver reports whether an expression is the function's receiver, or a part of it.
func (f function) inReceiver(x ast.Expr) bool {
	switch x := ast.Unparen(x).(type) {
	case *ast.SelectorExpr:
		return f.inReceiver(x.X)
	case *ast.IndexExpr:
		return f.inReceiver(x.X)
	case *ast.StarExpr:
		return f.inReceiver(x.X)
	case *ast.Ident:
		receiver := f.object().Signature().Recv()
		return receiver != nil && f.info.Uses[x] == receiver
	}
	return false
}

// sharedWithCaller reports whether x is a part of a receiver that is no copy.
func (f function) sharedWithCaller(x ast.Expr) bool {
	if _, isVariable := x.(*ast.Ident); isVariable || !f.inReceiver(x) {
		return false
	}
	_, copied := f.object().Signature().Recv().Type().Underlying().(*types.Struct)
	return !copied
}

// effectsOf hands effects from callees to callers until none is new.
func effectsOf(functions []function) effects {
	all := effects{}
	for grown := true; grown; {
		grown = false
		for _, f := range functions {
			if e := all.ofBody(f); e > all[f.object()] {
				all[f.object()], grown = e, true
			}
		}
	}
	return all
}

// onlyCaches is a line in the comment of a function that changes nothing but a cache of its own answer.
const onlyCaches = "//effect:cache"

func (all effects) ofBody(f function) (e effect) {
	if f.Doc != nil && slices.ContainsFunc(f.Doc.List, func(c *ast.Comment) bool { return c.Text == onlyCaches }) {
		return noEffect
	}
	ast.Inspect(f.FuncDecl, func(n ast.Node) bool {
		e = max(e, all.within(f, n))
		_, isValue := n.(*ast.FuncLit)
		return !isValue
	})
	return e
}

// within returns the effect that a node gives to the function around it.
func (all effects) within(f function, n ast.Node) effect {
	changed := false
	switch n := n.(type) {
	case *ast.AssignStmt:
		changed = slices.ContainsFunc(n.Lhs, f.sharedWithCaller)
	case *ast.IncDecStmt:
		changed = f.sharedWithCaller(n.X)
	case *ast.CallExpr:
		switch all.ofCall(f, n) {
		case onWorld:
			return onWorld
		case onReceiver:
			changed = f.sharedWithCaller(n.Fun)
		case noEffect:
			changed = called(n.Fun, "", "delete", "clear") && f.inReceiver(n.Args[0])
		}
	}
	if changed {
		return onReceiver
	}
	return noEffect
}

func (all effects) ofCall(f function, call *ast.CallExpr) effect {
	callee, ok := typeutil.Callee(f.info, call).(*types.Func)
	if !ok {
		return noEffect
	}
	callee = callee.Origin()
	if _, known := all[callee]; !known {
		all[callee] = listedEffect(callee.FullName())
	}
	return all[callee]
}

func listedEffect(name string) effect {
	switch {
	case changesWorld.MatchString(name):
		return onWorld
	case changesReceiver.MatchString(name):
		return onReceiver
	}
	return noEffect
}

// hiddenEffects returns the calls in an && or an || that change state.
func hiddenEffects(functions []function) (calls []token.Pos) {
	all := effectsOf(functions)
	for _, f := range functions {
		var conditionEnds token.Pos
		for n := range ast.Preorder(f.FuncDecl) {
			if _, ok := logical(n); ok {
				conditionEnds = max(conditionEnds, n.End())
			}
			call, ok := n.(*ast.CallExpr)
			if ok && call.Pos() < conditionEnds && all.ofCall(f, call) != noEffect {
				calls = append(calls, call.Pos())
			}
		}
	}
	return calls
}

// loadTyped returns the production code of a pattern, with its types.
func loadTyped(t *testing.T, pattern string) []*packages.Package {
	t.Helper()
	// With the flags of 'make test', all of it is in the build cache.
	config := &packages.Config{Mode: packages.LoadSyntax, Fset: token.NewFileSet(), BuildFlags: []string{"-trimpath"},
		Env: append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux")}
	loaded, err := packages.Load(config, pattern)
	if err != nil {
		t.Fatal(err)
	}
	if packages.PrintErrors(loaded) > 0 {
		t.Fatal("the packages do not compile")
	}
	return loaded
}

// hiddenEffectsIn searches the packages of a pattern.
func hiddenEffectsIn(t *testing.T, pattern string) offences {
	t.Helper()
	loaded := loadTyped(t, pattern)
	var functions []function
	for _, p := range loaded {
		for _, file := range p.Syntax {
			for _, d := range file.Decls {
				if decl, ok := d.(*ast.FuncDecl); ok {
					functions = append(functions, function{decl, p.TypesInfo})
				}
			}
		}
	}
	top, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	found := offences{}
	for _, call := range hiddenEffects(functions) {
		at := loaded[0].Fset.Position(call)
		path, err := filepath.Rel(top, at.Filename)
		if err != nil {
			t.Fatal(err)
		}
		found.add(path, at.Line)
	}
	return found
}

func TestConditionsChangeNoState(t *testing.T) {
	hiddenEffectsIn(t, "./...").hold(t, "a call that changes state stands alone, not in an && or an ||",
		exceptionsIn(t, "testdata/hidden-effects.txt"))
}

func TestWhichCallsChangeState(t *testing.T) {
	const file = "testdata/effects/effects.go"
	source, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var want []int
	for i, line := range strings.Split(string(source), "\n") {
		if strings.HasSuffix(line, "// hidden") {
			want = append(want, i+1)
		}
	}
	if got := hiddenEffectsIn(t, "./testdata/effects")[file]; !slices.Equal(got, want) {
		t.Errorf("found the lines %v of %s, want %v", got, file, want)
	}
}
