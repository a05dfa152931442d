// Package safeguards_test keeps a list of the places where the daemon syncs, renames or writes a whole file, and where
// it withholds a replica, reports that as unhealthy, or moves a leader. The list is testdata/list.txt.
//
// Most of these calls matter only if the power fails or a leader changes at one particular moment, so a test of the
// daemon's behaviour can pass without them. The list makes removing one, reordering it, or changing the condition
// around it a deliberate act. It does not show that a call is right; the call's own test does that.
package safeguards_test

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite "+listFile)

const (
	listFile = "testdata/list.txt"
	root     = "../../../.."
)

var (
	// safeguard matches the name of a function, an argument or an assigned field that belongs on the list.
	safeguard = regexp.MustCompile(`Sync|(^|\.)sync([A-Z]\w*)?$|^os\.(Rename|Link|WriteFile)$|^replaceFile$|` +
		`^atomicfile\.|^durable\.(Create|Replace|MkdirAll|Rewrite)$|\.FlushAllPending$|[Ll]eadership\.\w+$|` +
		`\.(SetObserver|PauseApply|StopDirectGets|hold|setHold|suspend|keepFromLeading|updateFences|Amend\w*)$`)
	// lookalike matches names that have nothing to do with a disk or a replica's restrictions.
	lookalike = regexp.MustCompile(`StandIn|SubscribeSync|SyncLock|(all|is|startup)Synced|errSync|syncErr|\.of$|` +
		`^workaround\.|(^c|cfg|Posture)\.Sync$|leadership\.(New|NewContext|FromContext)$`)
)

// nameOf returns the source of an identifier or selector, without the operands that are neither.
func nameOf(x ast.Expr) string {
	switch x := x.(type) {
	case *ast.Ident:
		return x.Name
	case *ast.SelectorExpr:
		return nameOf(x.X) + "." + x.Sel.Name
	case *ast.CallExpr:
		if _, isMethod := x.Fun.(*ast.SelectorExpr); isMethod {
			return nameOf(x.Fun) + "()"
		}
	}
	return ""
}

func isSafeguard(n ast.Node) bool {
	var names []ast.Expr
	switch n := n.(type) {
	case *ast.CallExpr:
		names = append(names, n.Fun)
		names = append(names, slices.DeleteFunc(slices.Clone(n.Args), func(x ast.Expr) bool {
			_, isCall := x.(*ast.CallExpr) // it gets a line of its own
			return isCall
		})...)
	case *ast.AssignStmt:
		names = slices.DeleteFunc(slices.Clone(n.Lhs), func(x ast.Expr) bool {
			return !strings.Contains(nameOf(x), ".SyncAlways") // the server's option
		})
	}
	return slices.ContainsFunc(names, func(x ast.Expr) bool {
		return safeguard.MatchString(nameOf(x)) && !lookalike.MatchString(nameOf(x))
	})
}

// oneLine prints a node without line breaks and comments.
func oneLine(n ast.Node) string {
	var b strings.Builder
	_ = printer.Fprint(&b, token.NewFileSet(), n) // a Builder never fails
	return strings.Join(strings.Fields(b.String()), " ")
}

// conditionsOf describes the conditions under which the last node of a path through the syntax tree runs.
func conditionsOf(path []ast.Node) (text string) {
	for i, child := range path[1:] {
		switch parent := path[i].(type) {
		case *ast.IfStmt:
			switch child {
			case parent.Body, parent.Cond:
				text += "if " + oneLine(parent.Cond) + ": "
			case parent.Else:
				text += "unless " + oneLine(parent.Cond) + ": "
			}
		case *ast.CaseClause:
			for _, x := range parent.List {
				text += "case " + oneLine(x) + ": "
			}
		case *ast.DeferStmt:
			text += "defer "
		case *ast.GoStmt:
			text += "go "
		}
	}
	return text
}

// safeguardsIn returns a line for each safeguard in a source file, in the order of the source.
func safeguardsIn(t *testing.T, name string, source []byte) (lines []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	ast.PreorderStack(file, nil, func(n ast.Node, parents []ast.Node) bool {
		if !isSafeguard(n) {
			return true
		}
		if function, ok := parents[1].(*ast.FuncDecl); ok {
			path := append(slices.Clone(parents), n)
			lines = append(lines, name+" "+function.Name.Name+": "+conditionsOf(path)+oneLine(n))
		}
		return true
	})
	return lines
}

// daemonFiles returns the source files of the daemon's packages, for all platforms, as paths from the root.
func daemonFiles(t *testing.T) (names []string) {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f",
		"{{with .Module}}{{if .Main}}{{slice $.ImportPath (len .Path)}}{{end}}{{end}}", "./cmd/membershipd")
	list.Dir, list.Stderr = root, os.Stderr
	dirs, err := list.Output()
	if err != nil {
		t.Fatalf("list the daemon's packages: %v", err)
	}
	for dir := range strings.FieldsSeq(string(dirs)) {
		paths, _ := filepath.Glob(root + dir + "/*.go") // the pattern is valid
		for _, path := range paths {
			if !strings.HasSuffix(path, "_test.go") {
				names = append(names, strings.TrimPrefix(path, root+"/"))
			}
		}
	}
	slices.Sort(names)
	return names
}

// without returns the lines of a that b lacks, counting duplicates.
func without(a, b []string) []string {
	a = slices.Clone(a)
	for _, line := range b {
		if i := slices.Index(a, line); i >= 0 {
			a = slices.Delete(a, i, i+1)
		}
	}
	return a
}

func TestEachSafeguardIsListed(t *testing.T) {
	var found []string
	for _, name := range daemonFiles(t) {
		source, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, safeguardsIn(t, name, source)...)
	}
	if *update {
		if err := os.WriteFile(listFile, []byte(strings.Join(found, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	content, err := os.ReadFile(listFile)
	if err != nil {
		t.Fatal(err)
	}
	listed := strings.Split(strings.TrimSpace(string(content)), "\n")
	for _, line := range without(listed, found) {
		t.Errorf("gone: %s", line)
	}
	for _, line := range without(found, listed) {
		t.Errorf("new: %s", line)
	}
	if !slices.Equal(listed, found) {
		t.Errorf("the safeguards, or their order, differ from %s. If that is intended, test the change as "+
			"CONTRIBUTING.md describes, and run this test with -update", listFile)
	}
}

func TestWhichEditsChangeTheList(t *testing.T) {
	linesOf := func(body string) []string { return safeguardsIn(t, "f.go", []byte("package p; func f() {"+body+"}")) }
	const original = "if dirty { f.Sync() }; os.Rename(a, b); durable.Replace(c, nil); o.Hold(m, leadership.Fence)"
	for _, edit := range []struct {
		from, to string
		changes  bool
	}{
		{"f.Sync()", "", true},
		{"f.Sync()", "go f.Sync()", true},
		{"dirty", "!dirty", true},
		{"if dirty { f.Sync() }; os.Rename(a, b)", "os.Rename(a, b); if dirty { f.Sync() }", true},
		{"durable.Replace(c, nil)", "os.WriteFile(c, nil, 0)", true},
		{"leadership.Fence", "leadership.Outvoted", true},
		{"(a, b)", "(a, // a comment\nb)", false},
		{"f.Sync()", "log.Info(a); f.Sync()", false},
	} {
		edited := strings.Replace(original, edit.from, edit.to, 1)
		if changes := !slices.Equal(linesOf(original), linesOf(edited)); changes != edit.changes {
			t.Errorf("%q changes the list: %t, want %t", edited, changes, edit.changes)
		}
	}
}
