package explore

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strconv"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Exploration reads texts that other packages write. These tests take each text from its writer.

func TestADivergedStreamIsNamedWithItsOptions(t *testing.T) {
	const want = "All replicas must store the same, but in BUS/S1 [R3, file]: the replica on n1 lacks messages in " +
		"the middle that n3 has (n3 has 7 messages from 1 to 8; n1 has 6 messages from 1 to 8)."
	for _, source := range []string{history.SourceBlocks, history.SourceJsz} {
		var h history.History
		for _, target := range []string{"BUS/S1", "BUS/S2"} {
			for node, msgs := range map[string]uint64{"n1": 6, "n2": 6, "n3": 7} {
				h.Replicas = append(h.Replicas, history.Replica{Node: node, Target: target, Source: source, At: 1,
					First: 1, Last: 8, Msgs: msgs, Digest: strconv.FormatUint(msgs, 10)})
			}
		}
		res := check.Judge(check.ReplicaAgreement{Source: source}, &h)
		r := Result{streamOptions: map[string]string{"S1": "R3, file", "S2": "R5, file"}}
		r.fail("replicas-agree", res.Code, symptoms(res, nodeLogs{})...)
		if len(r.Failed) != 1 || r.Failed[0].Detail != want {
			t.Errorf("%s: got %q", source, r.Failed)
		}
	}
}

func TestOnlyAnUnsyncedStreamMayReportALoss(t *testing.T) {
	var h history.History
	for _, stream := range []string{"S1", "S2"} {
		h.Events = append(h.Events, history.Event{Kind: check.KindAssertion, Name: lossAssertion(t),
			Nodes: []string{"n2"}, Detail: `{"what":"stream BUS/` + stream + `: message 7 is lost"}`})
	}
	res := check.Judge(check.Assertions{}, &h)
	r := Result{streamOptions: map[string]string{"S1": "R1, file, persist_mode", "S2": "R1, file"}}
	r.fail("assertions-hold", res.Code, symptoms(res, nodeLogs{})...)
	if len(r.Failed) != 1 || !strings.Contains(r.Failed[0].Detail, "BUS/S2 [R1, file]") {
		t.Errorf("got %q", r.Failed)
	}
}

// lossAssertion returns the message of the assertion by which membershipd reports a loss. It reads the
// daemon's source: the message is a literal in a private method.
func lossAssertion(t *testing.T) string {
	t.Helper()
	const path = "../../sut/membershipd/repair/kept.go"
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	var literals []string
	for n := range ast.Preorder(file) {
		if call, ok := n.(*ast.CallExpr); ok && types.ExprString(call.Fun) == "assert.Unreachable" {
			literals = append(literals, types.ExprString(call.Args[0]))
		}
	}
	if len(literals) != 1 {
		t.Fatalf("%s has the assertions %s, want only that of reportLoss", path, literals)
	}
	message, err := strconv.Unquote(literals[0])
	if err != nil {
		t.Fatalf("read the message %s in %s: %v", literals[0], path, err)
	}
	return message
}
