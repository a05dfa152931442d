package experiment_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// lastStep reads a script, and returns its last step as a stored plan has it.
func lastStep(t *testing.T, steps ...string) script.Step {
	t.Helper()
	f, err := readScript(t, steps...)
	if err != nil {
		t.Fatal(err)
	}
	text, err := f.Plan().JSON()
	if err != nil {
		t.Fatal(err)
	}
	stored, err := plan.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	for i := len(stored.Script.Steps) - 1; ; i-- {
		if step := stored.Script.Steps[i]; step.Subject != "" {
			return step
		}
	}
}

// The results of a comparison.
const holds, differs, undecided = "holds", "differs", "undecided"

func checkResult(t *testing.T, name string, e *script.Expectation, r script.Reply, want string) {
	t.Helper()
	difference, err := e.Compare(r)
	got := holds
	if err != nil {
		got = undecided
	} else if difference != "" {
		got = differs
	}
	if got != want {
		t.Errorf("%s %s (%q, %v), want that it %s", name, got, difference, err, want)
	}
}

// checkWants compares the answers to a step with each want. results lists the wants by their expected result.
func checkWants(t *testing.T, step string, answers []*nats.Msg, results map[string][]string) {
	t.Helper()
	for result, wants := range results {
		for _, want := range wants {
			s := lastStep(t, "subscribe: s", fmt.Sprintf("{%s, want: {%s}}", step, want))
			checkResult(t, want, s.Expect, script.Answers(answers).To(s), result)
		}
	}
}

func jsonAnswer(body string) []*nats.Msg { return []*nats.Msg{{Data: []byte(body)}} }

func statusAnswer(code, description string) []*nats.Msg {
	return []*nats.Msg{{Header: nats.Header{"Status": {code}, "Description": {description}}}}
}

func TestAnAmbiguousValueIsRefusedWithItsLine(t *testing.T) {
	cases := map[string]string{
		"{info: S, want: {subjects.count: 0}}":               "num_subjects",
		"{info: S, want: {subjects: {count: 0}}}":            `{"count": ...}`,
		"{info: S, want: {subjects: {not: 1}}}":              "in quotes",
		"{info: S, want: {subjects: {s.*: 0}}}":              "name one subject",
		"{info: S, want: {messages: 010}}":                   "write 10 or 8",
		"{info: S, want: {messages: 1e3}}":                   "a whole number",
		"{info: S, want: {messages: -1}}":                    "a whole number",
		"{info: S, want: {messages: ~}}":                     "never absent",
		"{info: S, want: {messages: 1, within: ~}}":          "needs a duration",
		"{info: S, want: {config.sealed: no}}":               "true or false",
		"{info: S, want: {config.metadata.team: none}}":      "write null",
		"{info: S, want: {cluster.leader: {not: none}}}":     "write null",
		"{info: S, want: {config.name: !!binary Uw==}}":      "cannot be !!binary",
		"{fetch: c, want: {data: none}}":                     `or "none"`,
		"{fetch: c, want: {data: [a, null]}}":                "single value",
		"{fetch: c, want: {headers.count: 1}}":               "the entry called count",
		"{fetch: c, want: {seq: {at_least: [1, 2]}}}":        "take a number",
		"{request: r, want: {sealed: no}}":                   "true or false",
		"{request: r, want: {total: 010}}":                   "octal",
		"request: {subject: r, body: {n: 010}}":              "octal",
		"request: {subject: r, body: {b: !!binary Uw==}}":    "cannot be !!binary",
		"publish: !!binary cw==":                             "cannot be !!binary",
		"publish: {subject: s, count: 010}":                  "octal",
		"publish: {subject: s, data: null}":                  "empty payload",
		"publish: {subject: s, data: !urgent now}":           "as a tag",
		"publish: {subject: s, data: !!binary '*'}":          "base64",
		"publish: {subject: s, data: !!binary JHtOfQ==}":     "would be replaced",
		"publish: {subject: s, headers: {A: ~}}":             "empty header",
		"publish: {subject: s, headers: {A: !!binary YQ==}}": "cannot be !!binary",
	}
	for _, word := range []string{"no", `"no"`, "Yes", "off", "on", "n", "none", "null", "~", `""`, "not", "0", "1", "-1",
		"1e3", "0x10", "[10071]", "{not: 10071}"} {
		cases["{info: S, want: {error: "+word+"}}"] = "false for no error"
	}
	for step, want := range cases {
		_, err := readScript(t, step)
		if got := fmt.Sprint(err); !strings.Contains(got, "chaos.yaml:4: ") || !strings.Contains(got, want) {
			t.Errorf("%s: %s; want %s", step, got, want)
		}
	}
}

func TestKnownFieldsKeepTheirTypes(t *testing.T) {
	const info = `{"created": "2030-01-31T19:00:00+01:00",
		"config": {"max_msgs": -1, "compression": "none", "subjects": ["a, b"], "metadata": {"empty": "", "v": "010"}},
		"state": {"first_seq": 9007199254740993, "last_seq": 18446744073709551615,
			"subjects": {"count": 7, "not": 2, "a": 3, "a.b": 4}}}`
	checkWants(t, "info: S", jsonAnswer(info), map[string][]string{
		holds: {"first_seq: 9007199254740993", "last_seq: 18446744073709551615", "config.max_msgs: {at_most: -1}",
			"created: 2030-01-31T18:00:00Z", "config.compression: none", `config.subjects: ["a, b"]`,
			`config.metadata: {empty: "", v: 010, other: null}`, `subjects: {"count": 7, "not": 2, a: 3, a.b: 4}`,
			"subjects: {not: none}", "mirror: null", "mirror.lag: null", "mirror.lag: {not: 0}", `messages: "0"`,
			`config.description: ""`, "messages: {not: [1, 2]}"},
		differs: {"first_seq: {at_most: 9007199254740992}", "last_seq: {at_most: 18446744073709551614}",
			"first_seq: 9007199254740992", "created: 2030-01-31T19:00:00Z", "config.subjects: [a, b]",
			`config.metadata.other: ""`, "config.metadata.empty: null", "config.metadata.v: 10", "subjects: none",
			`mirror.name: "none"`, "mirror.lag: {at_most: 5}", "deleted: {not: []}", "config.description: none"},
	})
	checkWants(t, "publish: s", jsonAnswer("not JSON"), map[string][]string{differs: {"duplicate: false"}})
}

func TestUnknownFieldsTakeTheTypeOfTheAnswer(t *testing.T) {
	const answer = `{"age": 3600000000000, "sealed": false, "n": 1000, "max_bytes": 1048576, "text": "1h", "digit": "1",
		"at": "2030-01-31T18:00:00Z", "list": [1, 2], "empty": [], "nothing": null, "policy": "none", "o": {"a.b": 1}}`
	checkWants(t, "request: r", jsonAnswer(answer), map[string][]string{
		holds: {"age: 1h", "age: {at_least: 59m}", "sealed: False", "n: 1e3", "n: 0x3e8", "n: 1000.0", "max_bytes: 1m",
			"text: 1h", "digit: 1", `digit: "1"`, "at: 2030-01-31 19:00:00+01:00", "list: [1, 2]", "list.count: 2",
			"empty: []", "empty: none", "nothing: null", "policy: none", "o.a.b: 1"},
		differs: {"age: 2h", "sealed: {not: FALSE}", "text: 60m", "digit: 1.0", `empty: "none"`, `nothing: ""`,
			"policy: null", "list: [1]", "o: null"},
		undecided: {`n: "1000"`, `sealed: "false"`, "sealed: 0", "n: {not: many}", "o: {not: 1}", "text: {at_most: 1}",
			"missing: null", "o.count: 1"},
	})
}

func TestMessagesKeepTheirPayloadsAndHeaders(t *testing.T) {
	checkWants(t, "fetch: c", statusAnswer("404", "No Messages"), map[string][]string{
		holds:   {"data: null", "data: []", "seq: none", "headers.A: ~", `data: {not: "none"}`, "messages: 0"},
		differs: {`data: "none"`, `data: ""`, `headers.A: "none"`, `subject: "none"`, "data: {not: null}"},
	})
	checkWants(t, "received: s", []*nats.Msg{
		{Subject: "s", Data: []byte("\xff\x00\xfe"), Header: nats.Header{"a.0": {""}, "b": {"x"}}},
		{Subject: "s", Data: []byte("a, b")},
		{Subject: "s"},
	}, map[string][]string{
		holds: {`data: [!!binary /wD+, "a, b", ""]`, `data: [!!binary /wD+, !!binary YSwgYg==, ""]`, "data: {not: a}",
			`headers.a.0: ["", null, null]`, "headers.b.0: null"},
		differs: {`data: [/wD+, "a, b", ""]`, `data: [!!binary /wD+, a, b, ""]`, `data: [!!binary /wD+, "a, b", '""']`,
			"headers.a.0: null", "headers: none"},
	})
}

func TestABinaryPayloadIsSentAsItsBytes(t *testing.T) {
	for _, step := range []string{"publish: {subject: s, data: !!binary /wD+}",
		"request: {subject: s, data: !!binary /wD+}", "put: {key: k, value: !!binary /wD+}"} {
		if got := lastStep(t, "bucket: {name: b}", step).Data; got != "\xff\x00\xfe" {
			t.Errorf("%s sends %q", step, got)
		}
	}
}

func TestAnApplicationsStatusHeaderIsNoStatus(t *testing.T) {
	isMessage := map[string][]string{holds: {"messages: 1, headers.Status: 404"}, differs: {"error: true"}}
	status := nats.Header{"Status": {"404"}, "Description": {"Not Found"}}
	checkWants(t, "fetch: c", []*nats.Msg{{Subject: "s", Reply: "$JS.ACK.S.c.1.1.1.1.0", Header: status}}, isMessage)
	checkWants(t, "received: s", []*nats.Msg{{Subject: "s", Header: nats.Header{"Status": {"404"}}}}, isMessage)
	checkWants(t, "get: {stream: S, seq: 1, direct: true}",
		[]*nats.Msg{{Header: nats.Header{"Status": {"404"}, nats.JSSequence: {"1"}}}}, isMessage)
	checkWants(t, "get: {stream: S, seq: 1}",
		jsonAnswer(`{"message": {"subject": "s", "seq": 1, "hdrs": "TkFUUy8xLjANClN0YXR1czogNDA0DQoNCg=="}}`), isMessage)
	checkWants(t, "request: r", []*nats.Msg{{Header: status, Data: []byte(`{"n": 1}`)}},
		map[string][]string{holds: {"n: 1"}})
}

func TestOnlyARefusalIsAnyError(t *testing.T) {
	unavailable := jsonAnswer(`{"error": {"code": 503, "err_code": 10008, "description": "temporarily unavailable"}}`)
	checkWants(t, "publish: s", nil, map[string][]string{
		holds:     {"error: no answer", "error: cluster unavailable"},
		differs:   {"error: answer", "error: false", "error: 503"},
		undecided: {"error: true"},
	})
	checkWants(t, "purge: S", unavailable, map[string][]string{
		holds:     {"error: 10008", "error: Unavail", "error: cluster unavailable"},
		differs:   {"error: available", "error: no answer"},
		undecided: {"error: true"},
	})
	checkWants(t, "fetch: c", statusAnswer("409", "Leadership Change"), map[string][]string{undecided: {"error: true"}})
	checkWants(t, "fetch: c", statusAnswer("100", "Idle Heartbeat"), map[string][]string{differs: {"messages: 0"}})

	want := lastStep(t, "{publish: s, want: {error: true}}").Expect
	noResponders := script.ReplyTo("s", script.WithStatus(nil, nats.ErrNoResponders))
	checkResult(t, "no responders", want, noResponders, undecided)
	noResponders.Lasting = true
	checkResult(t, "no responders for good", want, noResponders, holds)
}

func TestAReadWaitsOutAnElection(t *testing.T) {
	s := lastStep(t, "{info: S, want: {error: true}}")
	offline := jsonAnswer(`{"error": {"code": 500, "err_code": 10118, "description": "stream is offline"}}`)
	for _, answers := range []script.Answers{nil, offline} {
		r := answers.To(s)
		if r.After = 5 * time.Second; s.Expect.Settled(r, 0) {
			t.Errorf("%s ends the read after %v", r.Problem(), r.After)
		}
		if r.After = script.LeaderWithin; !s.Expect.Settled(r, r.After) {
			t.Errorf("%s does not end the read after %v", r.Problem(), r.After)
		}
		checkResult(t, r.Problem(), s.Expect, r, holds)
	}
}

func TestWithinIsADeadline(t *testing.T) {
	s := lastStep(t, "{info: S, want: {messages: 1, within: 1s}}")
	r := script.ReplyTo(s.Subject, jsonAnswer(`{"state": {"messages": 1}}`))
	for after, result := range map[time.Duration]string{time.Second: holds, time.Second + 1: differs} {
		r.After = after
		checkResult(t, after.String(), s.Expect, r, result)
	}

	// A value that appears shortly before the deadline must still be seen in time.
	r = script.ReplyTo(s.Subject, jsonAnswer(`{"state": {}}`))
	for !s.Expect.Settled(r, r.After) {
		r.After += s.Expect.Pause(r.After) + time.Millisecond
	}
	if r.After < 990*time.Millisecond || r.After > time.Second {
		t.Errorf("the last attempt ends after %v", r.After)
	}
	if got := (script.Expectation{Within: 4 * time.Second}).Timeout(5*time.Second, 0); got != 2*time.Second {
		t.Errorf("a dropped request takes %v of 4s", got)
	}
}

func TestAGetHasOnlyTheStoredHeaders(t *testing.T) {
	const get = "get: {stream: S, seq: 2}"
	checkWants(t, get, jsonAnswer(`{"message": {"subject": "s", "seq": 2}}`),
		map[string][]string{holds: {"headers: null, seq: 2, subject: s"}})
	// A republished message has the header "Nats-Sequence: 7" from its origin.
	const republished = `{"message": {"subject": "s", "seq": 2, "hdrs": "TkFUUy8xLjANCk5hdHMtU2VxdWVuY2U6IDcNCg0K"}}`
	checkWants(t, get, jsonAnswer(republished),
		map[string][]string{holds: {"seq: 2, headers.Nats-Sequence: 7, headers.Nats-Subject: null"}})
}

func TestAnEmptyFetchIsNoErrorButAMissingMessageIs(t *testing.T) {
	for code, description := range map[string]string{"404": "No Messages", "408": "Request Timeout"} {
		checkWants(t, "fetch: c", statusAnswer(code, description),
			map[string][]string{holds: {"error: false", "messages: 0", "error: " + code}, differs: {"error: true"}})
	}
	checkWants(t, "fetch: c", statusAnswer("409", "Exceeded MaxWaiting"),
		map[string][]string{holds: {"error: true"}, differs: {"error: false", "messages: 0"}})

	const get, direct = "get: {stream: S, seq: 1}", "get: {stream: S, seq: 1, direct: true}"
	missing := map[string][]string{holds: {"error: true", "error: 404", "found: false"},
		differs: {"error: false", "error: 400"}}
	checkWants(t, get, jsonAnswer(`{"error": {"code": 404, "err_code": 10037, "description": "no message"}}`), missing)
	checkWants(t, direct, statusAnswer("404", "Message Not Found"), missing)
	checkWants(t, direct, statusAnswer("408", "Bad Request"), map[string][]string{differs: {"found: false"}})
}

func TestADeletedKeyIsNotFound(t *testing.T) {
	for _, header := range []string{"KV-Operation", "Nats-Marker-Reason"} {
		marker := script.Answers{{Header: nats.Header{header: {"DEL"}, nats.JSSequence: {"2"}}}}
		for step, result := range map[string]string{
			"{get: {key: k, direct: true}, want: {error: false}}":               differs,
			"{get: {key: k, direct: true}, want: {error: true}}":                holds,
			"{get: {key: k, direct: true}, want: {error: 404}}":                 holds,
			"{get: {key: k, direct: true}, want: {error: key not found}}":       holds,
			"{get: {key: k, direct: true}, want: {found: false, seq: 2}}":       holds,
			"{get: {stream: KV_b, seq: 2, direct: true}, want: {error: false}}": holds,
		} {
			s := lastStep(t, "bucket: {name: b}", step)
			checkResult(t, step, s.Expect, marker.To(s), result)
		}
	}
}

func TestAHeaderHasAnItemForEachMessage(t *testing.T) {
	checkWants(t, "received: s", []*nats.Msg{{Subject: "s"}, {Subject: "s", Header: nats.Header{"N": {"7"}}},
		{Subject: "s"}}, map[string][]string{
		holds: {"headers.N: [null, 7, null]", "headers.N: {not: 8}", "headers.M: null", "headers.M: [null, null, null]"},
		differs: {"headers.N: {not: null}", "headers.N: {at_least: 1}", "headers.N: 7", "headers.N: null",
			"headers.N: [7, null, null]"},
	})
}
