package repository_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"testing"
)

// production lists all folders with code.
var production = []string{"cmd", "docker", "faults", "reports", "scenarios", "sut"}

// mostMixedTerms is how many terms a condition may have if it has both && and ||.
const mostMixedTerms = 4

// logical returns the node if it is an && or an ||.
func logical(n ast.Node) (*ast.BinaryExpr, bool) {
	x, binary := n.(*ast.BinaryExpr)
	return x, binary && (x.Op == token.LAND || x.Op == token.LOR)
}

// operators returns each && and || of a condition, also in brackets and behind a negation.
func operators(x ast.Expr) []*ast.BinaryExpr {
	x = ast.Unparen(x)
	if not, ok := x.(*ast.UnaryExpr); ok && not.Op == token.NOT {
		return operators(not.X)
	}
	op, ok := logical(x)
	if !ok {
		return nil
	}
	return append(append(operators(op.X), op), operators(op.Y)...)
}

// longMixedConditions returns a rule for a walk in preorder. It counts a condition once, and not its parts.
func longMixedConditions() func(ast.Node) bool {
	seen := map[*ast.BinaryExpr]bool{}
	return func(n ast.Node) bool {
		whole, ok := logical(n)
		if !ok || seen[whole] {
			return false
		}
		terms, kinds := 1, map[token.Token]bool{}
		for _, op := range operators(whole) {
			seen[op], kinds[op.Op] = true, true
			terms++
		}
		return terms > mostMixedTerms && len(kinds) > 1
	}
}

func TestLongConditionsHaveNamedParts(t *testing.T) {
	holdRuleIn(t, production, "a condition with && and || has at most four terms; return early, or name its parts",
		longMixedConditions(), exceptionsIn(t, "testdata/long-conditions.txt"))
}

func TestWhichConditionsAreTooLong(t *testing.T) {
	for condition, want := range map[string]int{
		"a && b || c && d":                0,
		"a || b || c || d || e || f":      0,
		"a && b || c && d || e":           1,
		"a && !(b || (c || d)) && e":      1,
		"a && b || c && d || e && f || g": 1,
		"f(a && b || c && d || e)":        1,
		"a && b && f(c || d || e)":        0,
	} {
		x, err := parser.ParseExpr(condition)
		if err != nil {
			t.Fatal(err)
		}
		got, breaks := 0, longMixedConditions()
		for n := range ast.Preorder(x) {
			if breaks(n) {
				got++
			}
		}
		if got != want {
			t.Errorf("%s breaks the rule %d times, want %d", condition, got, want)
		}
	}
}
