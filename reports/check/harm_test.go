package check_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/internal/model"
)

// codesPassedTo returns the constant first arguments of a function, in the source of a package.
func codesPassedTo(t *testing.T, function, dir string) (codes []string) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, "*.go")) // the pattern is valid
	constants := map[string]ast.Expr{}
	var arguments []ast.Expr
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Values) == 1 {
				constants[spec.Names[0].Name] = spec.Values[0]
			}
			if call, ok := n.(*ast.CallExpr); ok && lastName(call.Fun) == function {
				arguments = append(arguments, call.Args[0])
			}
		}
	}
	for _, x := range arguments {
		if value, ok := constants[lastName(x)]; ok {
			x = value
		}
		if text, ok := x.(*ast.BasicLit); ok {
			codes = append(codes, strings.Trim(text.Value, `"`))
		}
	}
	if len(codes) == 0 {
		t.Fatalf("%s has no call of %s", dir, function)
	}
	return codes
}

func lastName(x ast.Expr) string {
	switch x := x.(type) {
	case *ast.Ident:
		return x.Name
	case *ast.SelectorExpr:
		return x.Sel.Name
	}
	return ""
}

func TestEveryFailureHasAHarm(t *testing.T) {
	t.Parallel()
	codes := append(codesPassedTo(t, "newViolation", "."), codesPassedTo(t, "newFailure", "../internal/conduct")...)
	for _, rule := range model.Rules() {
		codes = append(codes, rule.Code)
	}
	checkers := goodClaims()
	for _, x := range examples() {
		checkers = append(checkers, x.claim)
	}
	for _, c := range checkers {
		for _, corruption := range check.Corruptions(c) {
			if corruption.Verdict == check.Fail {
				codes = append(codes, corruption.Code)
			}
		}
	}
	rows := map[string]int{}
	for _, listed := range check.Harms {
		for _, code := range listed {
			rows[code]++
		}
	}
	slices.Sort(codes)
	for _, code := range slices.Compact(codes) {
		if rows[code] != 1 {
			t.Errorf("the table in harm.go has the failure %q %d times; list it once", code, rows[code])
		}
	}
}

func TestHarm(t *testing.T) {
	t.Parallel()
	both := check.Result{Code: check.CodeDuplicated,
		Figures: []check.Figure{{Name: "acked", Value: 9}, {Name: "acked_missing", Value: 1}}}
	for name, c := range map[string]struct {
		by     check.Checker
		result check.Result
		want   check.Harm
	}{
		"a rule of the model":    {check.JetStream{}, check.Result{Code: "stream-lost"}, check.HarmLost},
		"a consumer skips":       {check.Consumers{}, check.Result{Code: check.CodeSkipped}, check.HarmLost},
		"core NATS skips":        {check.CoreDelivered{}, check.Result{Code: check.CodeSkipped}, check.HarmWrong},
		"a duplicate":            {check.Appends{}, check.Result{Code: check.CodeDuplicated}, check.HarmWrong},
		"a duplicate and a loss": {check.Appends{}, both, check.HarmLost},
		"a duplicate and a purged message": {check.StreamAccounting{},
			check.Result{Code: check.CodeDuplicated, OtherCodes: []string{check.CodeNotRemoved}}, check.HarmReturned},
		"a code of no known failure": {check.Appends{}, check.Result{Code: check.CodeNoOps}, 0},
	} {
		if got := check.Of(c.by).Harm(c.result); got != c.want {
			t.Errorf("%s: the harm is %d, want %d", name, got, c.want)
		}
	}
}

func TestOnlyAnUndoneRemovalHarmsData(t *testing.T) {
	t.Parallel()
	want := map[string]check.Harm{"keep-purged": check.HarmReturned, "keep-deleted": check.HarmReturned,
		"keep-consumed": check.HarmWrong, "keep-acked": check.HarmWrong}
	all, w := examples(), newWorld(1, 2, 2, 300*ms, 0.1)
	for _, c := range goodClaims() {
		all = append(all, passing{c, w.h})
	}
	tested := map[string]bool{}
	for _, x := range all {
		spec := check.Of(x.claim)
		for _, s := range check.RunSelfTests(spec, &x.history, 1) {
			name := s.Corruption.Name
			if !s.Applied || want[name] == 0 {
				continue
			}
			tested[name] = true
			if got := spec.Harm(s.Result); got != want[name] {
				t.Errorf("%s of %s: the harm is %d, want %d", name, spec.Checker, got, want[name])
			}
		}
	}
	if len(tested) != len(want) {
		t.Errorf("only these corruptions applied: %v", tested)
	}
}
