package experiment_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// readScript puts the steps from line 4 on.
func readScript(t *testing.T, steps ...string) (*experiment.File, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "chaos.yaml")
	text := "streams: [{name: S, subjects: [s]}]\nconsumers: [{stream: S, name: c}]\nscript:\n- " +
		strings.Join(steps, "\n- ")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return experiment.Read(path)
}

func TestASlipInAScriptIsRefusedWithItsLine(t *testing.T) {
	for step, want := range map[string]string{
		"pubish: s":                                               `did you mean "publish"`,
		"publish":                                                 `needs the key "subject"`,
		"publish: {subject: s, cont: 2}":                          `did you mean "count"`,
		"publish: {subject: s, count: 0}":                         "count cannot be 0",
		"publish: {subject: s, count: 20000}":                     "limit of 20000",
		"{publish: s, count: 2}":                                  "move it inside",
		"{publish: s, from: n9}":                                  "no node",
		"{publish: s, account: X}":                                "no account",
		"{info: S, wants: {messages: 0}}":                         `did you mean "want"`,
		"{info: S, want: {mesages: 0}}":                           `did you mean "messages"`,
		"{info: c, want: {messages: 0}}":                          "has no field",
		"{info: S, want: {config: {maxage: 0}}}":                  `did you mean "max_age"`,
		"{info: S, want: {messages: {min: 1}}}":                   "at_least",
		"{info: S, want: {messages: many}}":                       "a whole number",
		"{info: S, want: {messages: }}":                           "needs a single value",
		"{info: S, want: {within: 5s}}":                           "names no field",
		"{info: S, want: }":                                       "keys with values",
		"{info: T, want: {error: true}}":                          `"T" has not been created`,
		"{fetch: c, want: {data: {at_most: x}}}":                  "take a number",
		"{fetch: c, want: {seq: 1, within: 9s}}":                  "sent once",
		"{kill: n1, want: {messages: 0}}":                         "not a client call",
		"{subscribe: s, want: {messages: 0}}":                     "no plain answer",
		"kill: leader of T":                                       `"T" has not been created`,
		"kill: {target: n1, at: 1s}":                              "steps run in order",
		"stop: {label: x}":                                        "no later step heals",
		"heal: never":                                             "no fault with the label",
		"fetch: {consumer: c, batch: 0}":                          "batch cannot be 0",
		"fetch: {consumer: c, expires: 0s}":                       "no_wait: true",
		"get: {stream: S, subject: s, seq: 0}":                    "seq cannot be 0",
		"purge: {target: S, seq: 0}":                              "seq cannot be 0",
		`get: {stream: S, subject: "s.${N}"}`:                     "write the number",
		`subscribe: "s.${N}"`:                                     "write the number",
		`{fetch: c, want: {data: {not: "m-${N}"}}}`:               "write the number",
		"publish: {subject: s, size: 0}":                          "raise 'size'",
		"publish: {subject: s, id: a, headers: {Nats-Msg-Id: b}}": "remove that header",
		"put: key":       "which bucket",
		"received: s":    "no earlier step",
		"edit-stream: S": `needs the key "set"`,
		"edit-stream: {target: S, set: {max_mgs: 1}}":                `did you mean "max_msgs"`,
		"request: {subject: $JS.API.STREAM.PURGE.S, body: {kep: 1}}": `did you mean "keep"`,
	} {
		_, err := readScript(t, step)
		if got := fmt.Sprint(err); !strings.Contains(got, "chaos.yaml:4: ") || !strings.Contains(got, want) {
			t.Errorf("%s: %s; want %s", step, got, want)
		}
	}
	if _, err := readScript(t, "publish: s\nfaults: [{fault: kill}]"); err == nil {
		t.Error("faults beside a script are dropped without a word")
	}
}

func TestWantAgainstAnswers(t *testing.T) {
	const (
		info    = `{"config":{"max_age":60000000000},"state":{"messages":3,"deleted":[2,5],"subjects":{"a.b":1}}}`
		refusal = `{"error":{"code":404,"err_code":10059,"description":"stream not found"}}`
	)
	for _, c := range []struct{ want, answer, differs string }{
		{"messages: 3, config.max_age: 1m, deleted: [2, 5], subjects: {a.b: 1, c: 0}, config.sealed: false", info, ""},
		{"messages: {at_least: 3, at_most: 3, not: 4}, sources.count: 0, mirror: none", info, ""},
		{"messages: 0", info, "wanted {state.messages: 0}, and got {state.messages: 3}"},
		{"messages: {at_least: 4}", info, "at least 4"},
		{"messages: {at_most: 2}", info, "at most 2"},
		{"messages: {not: 3}", info, "not 3"},
		{"deleted: {not: 5}", info, "2, 5"},
		{"deleted: {not: [1, 3], at_least: 2}", info, ""},
		{"deleted: [2]", info, "2, 5"},
		{"config.sealed: true", info, "false"},
		{"mirror.lag: 0", info, "none"},
		{"sources.0.lag: 0", info, "none"},
		{"error: true", info, "got no error"},
		{"messages: 0", refusal, "error 10059 (stream not found)"},
		{"error: false", refusal, "10059"},
		{"error: 10014", refusal, "10059"},
		{"error: 10059", refusal, ""},
		{"error: Not Found", refusal, ""},
	} {
		f, err := readScript(t, "{info: S, want: {"+c.want+"}}")
		if err != nil {
			t.Fatal(err)
		}
		step := f.Plan().Script.Steps[2]
		got, err := step.Expect.Compare(script.ReplyTo(step.Subject, []*nats.Msg{{Data: []byte(c.answer)}}))
		if err != nil || !strings.Contains(got, c.differs) || (got == "") != (c.differs == "") {
			t.Errorf("%s: %q, %v; want %q", c.want, got, err, c.differs)
		}
	}
}

func TestAFaultInAScriptHasItsUsualCourse(t *testing.T) {
	f, err := readScript(t, "kill: {leader: S}", "stop: {target: n2, label: x}", "pause: {target: n3, for: 1s}", "heal: x")
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(strings.Join(f.Plan().Script.Lines()[2:], " ")), " ")
	want := `^line 4 kill on leader of S line 4 wait 5s line 4 heal .* line 4 converge line 5 stop on n2 ` +
		`line 6 pause on n3 line 6 wait 1s line 6 heal .*n3 line 7 heal .*n2 line 7 converge$`
	if !regexp.MustCompile(want).MatchString(got) {
		t.Error(got)
	}
}

func TestATimeWithASpaceInABodyAndInAPlan(t *testing.T) {
	const strict = "2030-01-31T18:00:00Z"
	f, noFile := readScript(t, "request: {subject: $JS.API.CONSUMER.PAUSE.S.c, body: {pause_until: 2030-01-31 18:00}}")
	p, noPlan := plan.Parse([]byte(`{"format": "unibus-plan/1",
		"objects": [{"ConsumerConfig": {"opt_start_time": "2030-01-31 18:00:00Z"}}]}`))
	if noFile != nil || noPlan != nil {
		t.Fatal(noFile, noPlan)
	}
	body, start := f.Plan().Script.Steps[2].Data, p.Objects[0].ConsumerConfig.OptStartTime
	if !strings.Contains(body, strict) || start.Format(time.RFC3339) != strict {
		t.Error(body, start)
	}
}

func TestPayloadsThatNoProofCouldHoldAreRefused(t *testing.T) {
	_, err := readScript(t, "publish: {subject: s, count: 100, data: "+strings.Repeat("x", 1<<20)+"}")
	if !strings.Contains(fmt.Sprint(err), "exceed the 64 MiB") {
		t.Error(err)
	}
}

func TestAnOriginIsCreatedBeforeItsCopies(t *testing.T) {
	f, err := read(t, `buckets: [{name: b}]
streams:
  - {name: M, mirror: {name: A}}
  - {name: A, sources: [{name: KV_b}, {name: B}]}
  - {name: B, subjects: [b], sources: [{name: A}]}
consumers: [{stream: M, name: c}]
script: [publish: b]`)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, s := range f.Plan().Script.Steps[:5] {
		got = append(got, s.Call().Stream+s.Call().Consumer)
	}
	if order, want := strings.Join(got, " "), "KV_b B A M Mc"; order != want {
		t.Errorf("the script creates %s, want %s", order, want)
	}
}

func TestEveryPartOfAMessageCountsTowardsTheSizeLimit(t *testing.T) {
	long := strings.Repeat("x", 500_000)
	for name, steps := range map[string][]string{
		"payload":    {"publish: {subject: s, count: 19000, data: " + long + "}"},
		"subject":    {"publish: {count: 19000, subject: " + long + "}"},
		"header":     {"publish: {subject: s, count: 19000, headers: {A: " + long + "}}"},
		"message ID": {"publish: {subject: s, count: 19000, id: " + long + "}"},
		"ack subject": {"consumer: {stream: S, name: " + long + "}",
			"ack: {consumer: " + long + ", seq: [1" + strings.Repeat(", 1", 200) + "]}"},
	} {
		if _, err := readScript(t, steps...); !strings.Contains(fmt.Sprint(err), "exceed the 64 MiB") {
			t.Errorf("a long %s gives %.200v", name, err)
		}
	}
}
