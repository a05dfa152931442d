package gate_test

import (
	"testing"

	"github.com/unibus/unibus/reports/gate"
)

func TestPolicyBetweenDocumentMarkers(t *testing.T) {
	if _, err := gate.Parse([]byte("---\n" + policyHead + "require: [a]\n---\n# the end\n")); err != nil {
		t.Error(err)
	}
}
