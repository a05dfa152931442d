package semantics_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"iter"
	"slices"
	"strings"
	"testing"
)

func TestEachToleranceHasAPairOfHistories(t *testing.T) {
	t.Parallel()
	declared := exportedValues(t, "tolerances.go")
	paired := append(pairsIn(t, "../../check/tolerances_test.go"), pairsIn(t, "../model/tolerances_test.go")...)
	for _, name := range declared {
		if !slices.Contains(paired, name) {
			t.Errorf("%s has no pair of histories; add one to tolerances_test.go of package check or model", name)
		}
	}
	for _, name := range paired {
		if !slices.Contains(declared, name) {
			t.Errorf("a pair of histories names %s, which is not in tolerances.go", name)
		}
	}
}

func exportedValues(t *testing.T, path string) (names []string) {
	t.Helper()
	for n := range syntaxOf(t, path) {
		spec, ok := n.(*ast.ValueSpec)
		if !ok {
			continue
		}
		for _, id := range spec.Names {
			if id.IsExported() {
				names = append(names, id.Name)
			}
		}
	}
	return names
}

// pairsIn returns the field "tolerance" of each row in a file.
func pairsIn(t *testing.T, path string) (names []string) {
	t.Helper()
	for n := range syntaxOf(t, path) {
		field, ok := n.(*ast.KeyValueExpr)
		if !ok {
			continue
		}
		key, named := field.Key.(*ast.Ident)
		value, literal := field.Value.(*ast.BasicLit)
		if named && literal && key.Name == "tolerance" {
			names = append(names, strings.Trim(value.Value, `"`))
		}
	}
	return names
}

func syntaxOf(t *testing.T, path string) iter.Seq[ast.Node] {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return ast.Preorder(file)
}
