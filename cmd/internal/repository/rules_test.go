package repository_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// harness lists the folders whose code must work for every topology and for both programs.
var harness = []string{"cmd/chaos", "docker", "faults", "scenarios", "sut/cluster"}

// exception allows a file to break a rule so many times. Lists of exceptions may only shrink.
type exception struct {
	times int
	why   string
}

// exceptionsIn reads a file with the lines "TIMES PATH", and comments.
func exceptionsIn(t *testing.T, file string) map[string]exception {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]exception{}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		path, e := "", exception{why: "see " + file}
		if _, err := fmt.Sscan(line, &e.times, &path); err != nil {
			t.Fatalf("%s: %q: %v", file, line, err)
		}
		all[path] = e
	}
	return all
}

// holdRule counts the nodes that break a rule in each file of the harness. A new one fails, and so
// does an exception that is not needed any more.
func holdRule(t *testing.T, rule string, breaks func(ast.Node) bool, exceptions map[string]exception) {
	t.Helper()
	holdRuleIn(t, harness, rule, breaks, exceptions)
}

func holdRuleIn(t *testing.T, folders []string, rule string, breaks func(ast.Node) bool,
	exceptions map[string]exception) {
	t.Helper()
	found, files := map[string][]int{}, token.NewFileSet() // the lines that break it, by file
	for _, folder := range folders {
		err := fs.WalkDir(checkout, folder, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(files, filepath.Join(root, path), nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			for n := range ast.Preorder(file) {
				if breaks(n) {
					found[path] = append(found[path], files.Position(n.Pos()).Line)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for path, lines := range found {
		if allowed := exceptions[path].times; len(lines) > allowed {
			t.Errorf("%s breaks a rule in the lines %v, and %d are allowed: %s", path, lines, allowed, rule)
		}
	}
	for path, e := range exceptions {
		if len(found[path]) < e.times {
			t.Errorf("%s needs %d of its %d exceptions (%s): shrink the list", path, len(found[path]), e.times, e.why)
		}
	}
}

// called reports whether a node is one of the names, alone or after that of a package.
func called(n ast.Node, pkg string, names ...string) bool {
	if s, ok := n.(*ast.SelectorExpr); ok {
		return called(s.X, "", pkg) && called(s.Sel, "", names...)
	}
	id, ok := n.(*ast.Ident)
	return ok && slices.Contains(names, id.Name)
}

func TestNodesComeFromTheTopology(t *testing.T) {
	holdRule(t, "AllNodes and Others assume three nodes; use Plan.Nodes and Plan.Others", func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		return ok && called(call.Fun, "engine", "AllNodes", "Others")
	}, nil)
}

func TestOneFunctionOpensAStore(t *testing.T) {
	holdRuleIn(t, []string{"sut/membershipd", "cmd/membershipd"},
		"a server without the guards drops messages when it opens a store; use embedded.Open", func(n ast.Node) bool {
			name, ok := n.(*ast.SelectorExpr)
			return ok && (called(name.Sel, "", "NewServer", "NewServerFromConfig") || called(name, "server", "New"))
		}, map[string]exception{
			"sut/membershipd/internal/embedded/open.go":       {1, "embedded.Open"},
			"sut/membershipd/internal/embedded/routesonly.go": {1, "it runs without JetStream"},
			"sut/membershipd/internal/seam/selftest.go":       {1, "its stores are temporary"},
			"sut/membershipd/internal/servertest/server.go":   {1, "only tests use it"},
			"sut/membershipd/backup/trial.go":                 {1, "nothing opens its empty directory again"},
		})
}

// compares returns whether a node is a comparison with, or a case for, an expression that matches.
func compares(matches func(ast.Expr) bool) func(ast.Node) bool {
	return func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BinaryExpr:
			return (n.Op == token.EQL || n.Op == token.NEQ) && (matches(n.X) || matches(n.Y))
		case *ast.CaseClause:
			return slices.ContainsFunc(n.List, matches)
		}
		return false
	}
}

// isKind reports whether an expression is the kind of a program, or its name.
func isKind(x ast.Expr) bool {
	if call, ok := x.(*ast.CallExpr); ok && called(call.Fun, "", "string") {
		x = call.Args[0]
	}
	return called(x, "cluster", "Membershipd", "NATSServer")
}

func TestKindsAreNotCompared(t *testing.T) {
	holdRule(t, "ask cluster.Server for what differs between the programs", compares(isKind), map[string]exception{
		"sut/cluster/server.go":                       {1, "it describes the programs"},
		"sut/cluster/cluster.go":                      {1, "it prints the name of a build"},
		"sut/cluster/program/program.go":              {8, "it builds the programs"},
		"sut/cluster/launch/render.go":                {5, "it writes their command lines"},
		"sut/cluster/launch/nats.go":                  {1, "old releases of nats-server lack a setting"},
		"scenarios/experiment/config.go":              {1, "only nats-server takes a configuration file"},
		"scenarios/internal/run/planfile/planfile.go": {1, "only the daemon has seeded bugs"},
		"scenarios/runner/runner.go":                  {1, "only the daemon is built from source"},
		"scenarios/runner/report.go":                  {2, "a command leaves out the default of --sut"},
		"scenarios/trackrecord/published.go":          {1, "only a clone can build the daemon"},
	})
}

func isBackendName(x ast.Expr) bool {
	switch x := x.(type) {
	case *ast.BasicLit:
		return slices.Contains([]string{`"docker"`, `"process"`, `"simulation"`}, x.Value)
	case *ast.SelectorExpr:
		return x.Sel.Name == "Name" && called(x.X, "", "docker", "process", "inside")
	}
	return false
}

func TestBackendNamesAreNotCompared(t *testing.T) {
	holdRule(t, "ask the entry in scenarios/internal/run/backend what it can do", compares(isBackendName), nil)
}

// searchesName reports whether a node looks for words in a field Name or Label.
func searchesName(n ast.Node) bool {
	call, ok := n.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return false
	}
	search, isMethod := call.Fun.(*ast.SelectorExpr)
	field, isField := call.Args[0].(*ast.SelectorExpr)
	return isMethod && isField && called(field.Sel, "", "Name", "Label") &&
		(called(search.X, "", "strings") || called(search.Sel, "", "MatchString", "FindString", "FindStringSubmatch"))
}

func TestNamesOfFaultsAreNotSearched(t *testing.T) {
	judges := []string{"reports/check", "reports/internal", "scenarios/explore", "scenarios/export",
		"scenarios/internal/explore"}
	holdRuleIn(t, judges, "users choose a fault's label; ask for its kind or traits", searchesName, map[string]exception{
		"reports/internal/controlapi/model.go": {1, "the name of a member has its room"},
		"reports/check/failedpublishes.go":     {1, "the name of a figure"},
		"scenarios/explore/unused.go":          {1, "the name of an experiment"},
		"scenarios/export/faults.go":           {1, "it finds the events of a step by the whole label"},
		"scenarios/export/sentences.go":        {1, "old bundles have a step only as a sentence"},
	})
}
