package calls

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

// The daemon would panic at a diagnosis without a remedy. Go cannot list constants, so the test reads their file.
func TestEachDiagnosisHasARemedy(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "diagnosis.go", nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	var declared []diagnosis
	for n := range ast.Preorder(file) {
		if constant, ok := n.(*ast.ValueSpec); ok && types.ExprString(constant.Type) == "diagnosis" {
			declared = append(declared, diagnosis(strings.Trim(types.ExprString(constant.Values[0]), `"`)))
		}
	}
	slices.Sort(declared)
	if want := append([]diagnosis{healthy}, slices.Sorted(maps.Keys(remedies))...); !slices.Equal(declared, want) {
		t.Errorf("the diagnoses are %q, but only these have a remedy: %q", declared, want[1:])
	}
}
