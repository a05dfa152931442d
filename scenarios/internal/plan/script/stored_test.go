package script_test

import (
	"encoding/json"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// The fields are as release 0.7.0 stored them, and the results are the ones that it gave.
func TestFieldsStoredAsTextKeepTheirMeaning(t *testing.T) {
	const answer = `{"n": 5, "on": true, "digits": "007", "word": "none", "list": [1, 2], "empty": [],
		"texts": ["a, b", "", "\"c\""], "in": {"a.b": 1}}`
	reply := script.ReplyTo("r", []*nats.Msg{{Data: []byte(answer)}})
	for field, holds := range map[string]bool{
		`"path": "n", "value": "5"`:                                      true,
		`"path": "n", "value": "6", "zero": "0"`:                         false,
		`"path": "n", "test": "at_least", "value": "4.5"`:                true,
		`"path": "on", "value": "true", "zero": "false"`:                 true,
		`"path": "off", "value": "false", "zero": "false"`:               true,
		`"path": "digits", "value": "007"`:                               true,
		`"path": "digits", "value": "7"`:                                 false,
		`"path": "word", "value": "none", "zero": "none"`:                true,
		`"path": "list", "value": "1, 2", "zero": "none"`:                true,
		`"path": "list", "test": "not", "value": "2, 3", "zero": "none"`: false,
		`"path": "empty", "value": "none"`:                               true,
		`"path": "texts", "value": "\"a,\\ b\", \"\", \"c\""`:            true,
		`"path": "gone", "value": "none", "zero": "none"`:                true,
		`"path": "gone", "test": "not", "value": "none", "zero": "none"`: false,
		`"path": "in", "value": "none", "zero": "none"`:                  false,
		`"path": "in.a.b", "value": "1", "zero": "0", "in": "in"`:        true,
		`"path": "in.c", "value": "\"\"", "zero": "\"\"", "in": "in"`:    true,
		`"path": "in.c", "value": "all", "zero": "all", "in": "in"`:      true,
		`"path": "gone.lag", "value": "0", "zero": "0", "in": "gone"`:    false,
	} {
		var e script.Expectation
		if err := json.Unmarshal([]byte(`{"fields": [{`+field+`}]}`), &e); err != nil {
			t.Fatal(err)
		}
		if difference, err := e.Compare(reply); err != nil || (difference == "") != holds {
			t.Errorf("%s: %q, %v; want that it holds: %t", field, difference, err, holds)
		}
	}
}

func TestAMistakeInAStoredStepIsRefused(t *testing.T) {
	for _, step := range []string{
		`{"do": "request", "subjet": "s"}`,
		`{"do": "request", "data": "a", "binary": "/w=="}`,
		`{"expect": {"fields": [{"path": "n"}]}}`,
		`{"expect": {"fields": [{"path": "n", "value": "1", "want": []}]}}`,
		`{"expect": {"fields": [{"path": "n", "value": "1", "tst": "not"}]}}`,
	} {
		if err := json.Unmarshal([]byte(step), new(script.Step)); err == nil {
			t.Errorf("%s is accepted", step)
		}
	}
}
