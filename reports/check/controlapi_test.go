package check_test

import (
	"cmp"
	"encoding/json"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// callOf is a call at n1. The answer is JSON, the code of a refusal, or "timeout".
func callOf(method, request, answer string) history.Op {
	op := history.Op{Kind: history.Admin, Target: check.TargetAPI, Client: "caller", Node: "n1", Outcome: history.OK,
		Applied: everywhere}
	switch {
	case answer == "timeout":
		op.Outcome, op.Err, op.Applied, answer = history.Unknown, answer, "", "{}"
	case !strings.HasPrefix(answer, "{"):
		op.Outcome, op.Err, op.Applied, answer = history.Failed, answer, "", "{}"
	}
	call := history.ControlCall{Method: method}
	err := cmp.Or(json.Unmarshal([]byte(request), &call.Request), json.Unmarshal([]byte(answer), &call.Answer))
	if op.Value = check.Encode(call); err != nil {
		op.Value = err.Error() // the checker calls that a bad record
	}
	return op
}

// someCalls make the users ann and bob, the role clerk, and ann's room desk.
func someCalls(more ...history.Op) []history.Op {
	return append([]history.Op{
		callOf("roles.put", `{"name":"clerk"}`, `{"changed":true,"revision":1}`),
		callOf("users.add", `{"name":"ann","nkey":"A","role":"clerk"}`, `{"changed":true,"revision":1}`),
		callOf("users.add", `{"name":"bob","nkey":"B","role":"member"}`, `{"changed":true,"revision":2}`),
		callOf("rooms.create", `{"name":"desk","owner":"ann","subjects":["a"]}`, `{"changed":true,"revision":1}`),
		callOf("roles.show", `{"name":"clerk"}`, `{"records":[{"name":"clerk","revision":1,"users":1}]}`),
	}, more...)
}

// calls adds them to the virtual cluster's history.
func (w *world) calls() {
	at := accessAt
	for _, op := range someCalls() {
		w.change(&at, op, 0, everywhere)
	}
}

func TestControlAPI(t *testing.T) {
	t.Parallel()
	const (
		bob, changed, same = `{"name":"bob"}`, `{"changed":true,"revision":9}`, `{"revision":2}`
		bobsRecord         = `"name":"bob","nkey":"B","role":"member"`
		enabled            = `{"records":[{` + bobsRecord + `,"revision":2}]}`
		disabled           = `{"records":[{` + bobsRecord + `,"revision":9,"disabled":true}]}`
		joins              = `{"room":"desk","user":"bob","level":"member"}`
	)
	wrong := fail(check.CodeNotLinear)
	row := func(name string, w want, more ...history.Op) tableCase {
		return tableCase{name, check.ControlAPI{}, history.History{Ops: ops(someCalls(more...)...)}, w}
	}
	show := func(answer string) history.Op { return callOf("users.show", bob, answer) }
	disable := func(answer string) history.Op { return callOf("users.disable", bob, answer) }
	missedByN1 := disable(changed)
	missedByN1.Applied = "n2,n3"
	other := callOf("users.add", `{"name":"eve","nkey":"E","role":"member"}`, `{"changed":true,"revision":10}`)
	promote := callOf("users.setrole", `{"name":"bob","role":"admin"}`, changed)
	race := func(a, b string) []history.Op {
		return []history.Op{between(callOf("users.add", `{"name":"eve","nkey":"E","role":"member"}`, a), 1000, 1100),
			between(callOf("users.add", `{"name":"eve","nkey":"F","role":"member"}`, b), 1010, 1020)}
	}
	again := []history.Op{callOf("rooms.grant", joins, changed), callOf("users.delete", bob, changed),
		callOf("users.add", "{"+bobsRecord+"}", `{"changed":true,"revision":2}`)}
	runTable(t, []tableCase{
		row("a change is read", pass, disable(changed), show(disabled)),
		row("a change is not read", wrong, disable(changed), show(enabled)),
		row("not read at a node that is behind", pass, missedByN1, show(enabled)),
		row("not read at a node that has caught up", wrong, missedByN1, other, show(enabled)),
		row("a node that is behind changes nothing", wrong, missedByN1, callOf("users.enable", bob, same)),
		row("nothing to change", pass, callOf("users.enable", bob, same)),
		row("nothing to change, at another revision", wrong, callOf("users.enable", bob, `{"revision":1}`)),
		row("nothing to change, but changed", wrong, callOf("users.enable", bob, changed)),
		row("unavailable, and done", wrong, disable("unavailable"), other, show(disabled)),
		row("no answer, and done late", pass, disable("timeout"), other, show(enabled), show(disabled)),
		row("no answer, and undone", wrong, disable("timeout"), other, show(disabled), show(enabled)),
		row("no answer, and a role is deleted late", pass, callOf("roles.delete", `{"name":"clerk"}`, "timeout"),
			callOf("roles.put", `{"name":"clerk","expect":0}`, changed)),
		row("a race with one winner", pass, race("conflict", changed)...),
		row("a race with two winners", wrong, race(changed, changed)...),
		row("a race without a winner", wrong, race("conflict", "conflict")...),
		row("the expected revision", pass, callOf("users.disable", `{"name":"bob","expect":2}`, changed)),
		row("another revision", wrong, callOf("users.disable", `{"name":"bob","expect":1}`, changed)),
		row("the wrong refusal", wrong, callOf("users.disable", `{"name":"eve"}`, "conflict")),
		row("a key twice", wrong, callOf("users.rotate", `{"name":"bob","nkey":"A"}`, changed)),
		row("names that look alike", wrong, callOf("users.add", `{"name":"b0b","nkey":"E","role":"member"}`, changed)),
		row("an unknown role", wrong, callOf("users.setrole", `{"name":"bob","role":"boss"}`, changed)),
		row("a role in use is deleted", wrong, callOf("roles.delete", `{"name":"clerk"}`, changed)),
		row("the last administrator stays", pass, promote, disable("conflict")),
		row("the last administrator is deleted", wrong, promote, callOf("users.delete", bob, changed)),
		row("an owner is deleted", wrong, callOf("users.delete", `{"name":"ann"}`, changed)),
		row("an owner leaves", wrong, callOf("rooms.revoke", `{"room":"desk","user":"ann"}`, changed)),
		row("a new user inherits nothing", pass, append(again, show(enabled))...),
		row("a new user inherits", wrong, append(again,
			show(`{"records":[{`+bobsRecord+`,"revision":2,"rooms":{"desk":"member"}}]}`))...),
		row("the last page", pass, callOf("users.list", `{"after":"ann","limit":1}`, enabled)),
		row("a page skips", wrong, callOf("users.list", `{"limit":1}`, enabled)),
		row("no such method", open(check.CodeBadRecord), callOf("users.promote", bob, changed)),
		{"no calls", check.ControlAPI{}, history.History{}, open(check.CodeTooFewOps)},
	})
}
