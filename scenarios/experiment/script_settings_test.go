package experiment_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestAnEditChangesOnlyWhatItNames(t *testing.T) {
	const (
		ten                     = "edit-stream: {target: S, set: {max_msgs: 10}}"
		five                    = "edit-stream: {target: S, set: {max_msgs: 5}}"
		age                     = "edit-stream: {target: S, set: {max_age: 1h}}"
		thrice                  = "edit-consumer: {target: c, set: {max_deliver: 3}}"
		twice                   = "edit-consumer: {target: c, set: {max_deliver: 2}}"
		ackWait                 = "edit-consumer: {target: c, set: {ack_wait: 1h}}"
		backup, remove, restore = "backup-stream: S", "delete-stream: S", "restore-stream: S"
	)
	with := func(step, keys string) string { return "{" + step + ", " + keys + "}" }
	optional := func(step string) string { return with(step, "optional: true") }
	for _, c := range []struct {
		steps []string
		want  string // in the last request, or in the error
	}{
		{[]string{ten, backup, five, remove, restore, age}, `"max_msgs":10`},
		{[]string{thrice, backup, twice, remove, restore, ackWait}, `"max_deliver":3`},
		{[]string{ten, with(five, "want: {error: true}"), age}, `"max_msgs":10`},
		{[]string{ten, optional(ten), age}, `"max_msgs":10`},
		{[]string{optional(five), ten, age}, `"max_msgs":10`},
		{[]string{ten, optional(remove), age}, `"max_msgs":10`},
		{[]string{remove, optional("stream: {name: S, max_msgs: 7}"), age}, `"max_msgs":7`},
		{[]string{optional(five), age}, "changed max_msgs (line 4)"},
		{[]string{optional(five), optional(ten), age}, "changed max_msgs (line 4)"},
		{[]string{optional(twice), ackWait}, "changed max_deliver (line 4)"},
		{[]string{with(five, "want: {error: no answer}"), age}, "changed max_msgs (line 4)"},
		{[]string{backup, five, optional(backup), remove, restore, age}, "changed max_msgs (line 6)"},
		{[]string{backup, five, optional(remove), optional(restore), age}, "changed max_msgs (line 7)"},
		{[]string{"move-stream: {target: S, tags: [a]}", age}, "changed placement (line 4)"},
		{[]string{"move-stream: {target: S, tags: [a]}", "edit-stream: {target: S, set: {placement: null}}", ten},
			`"max_msgs":10`},
		{[]string{"delete-consumer: c", ackWait}, "would create it"},
	} {
		f, err := readScript(t, c.steps...)
		got := fmt.Sprint(err)
		if err == nil {
			steps := f.Plan().Script.Steps
			got = steps[len(steps)-1].Data
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q: %s; want %s", c.steps, got, c.want)
		}
	}
}
