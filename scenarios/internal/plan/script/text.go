package script

import (
	"cmp"
	"embed"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file turns a script, a fixed list of requests and faults that reproduces a failure, into text: readable lines
// for a report, a fingerprint, and Go source for exported tests, which are standalone Go tests generated from a
// script.

// WireSource is the source of [Message], [Awaits] and [Gist], for exported tests.
//
//go:embed wire.go
var WireSource string

// ExpectationSources holds the source files of [Expectation], for exported tests.
//
//go:embed expect.go outage.go reply.go value.go
var ExpectationSources embed.FS

// GoString returns the field as a Go literal for an exported test, without the name of its type.
func (f Field) GoString() string {
	literal := func(v Value) string {
		if v.Type == TypeAbsent {
			return "{}"
		}
		meanings := stringIf(v.Number != "", fmt.Sprintf(", Number: %q", v.Number)) +
			stringIf(v.Time != "", fmt.Sprintf(", Time: %q", v.Time))
		return fmt.Sprintf("{Type: %q, Text: %q%s}", v.Type, v.Text, meanings)
	}
	var wanted []string
	for _, v := range f.Want {
		wanted = append(wanted, literal(v))
	}
	code := fmt.Sprintf("Path: %q", f.Path) + stringIf(f.Test != "", fmt.Sprintf(", Test: %q", f.Test)) +
		", Want: Values{" + strings.Join(wanted, ", ") + "}"
	if f.Default != nil {
		code += ", Default: &Value" + literal(*f.Default) + stringIf(f.In != "", fmt.Sprintf(", In: %q", f.In))
	}
	return "{" + code + "}"
}

// Lines formats the script for a report: one line for each step, followed by the audit requests that show the failure.
func (s Script) Lines() (lines []string) {
	for i, step := range s.Steps {
		place := fmt.Sprintf("%4d", i+1)
		if step.Line > 0 { // the step was written in an experiment file, not recorded
			place = fmt.Sprintf("  line %-3d", step.Line)
		}
		lines = append(lines, place+"  "+s.Describe(step))
	}
	for _, step := range s.Audit {
		if step.Witness { // a checker cited this request as evidence
			lines = append(lines, "then  "+s.Describe(step))
		}
	}
	return lines
}

// Describe formats one of the script's steps as a single line. A trailing "&" marks an async step, and "->" precedes
// the recorded answer.
func (s Script) Describe(step Step) string {
	f := step.Fault
	words := []string{string(step.Do), step.Subject, step.Queue}
	switch step.Do {
	case Wait:
		words = append(words, step.For.String())
	case Intact:
		words = append(words, step.Stream)
	case Fault:
		// A fault that no later step heals is healed at once, unless it is async.
		words = []string{f.Verb, parseObject(string(f.Args)).summary(), "on", cmp.Or(f.Target.String(), "meta"),
			stringIf(!s.HasHealStep(f.Label) && !step.Async, "and recover")}
	case Heal:
		for _, fault := range s.Faults() {
			words = append(words, stringIf(fault.Label == f.Label, fault.String()))
		}
	case Request, Send:
		words = step.requestWords()
	case Converge, Subscribe, Unsubscribe, Received: // the default words suffice
	}
	words = append(words, stringIf(step.Ack != "", "and "+step.Ack))
	words = append(words, stringIf(step.Account != "", "in "+step.Account), stringIf(step.Node != "", "at "+step.Node),
		stringIf(step.Async, "&"))
	// The answer to an accepted creation or update is noise, unless it is evidence.
	routineConfig := step.config() != nil && !step.Witness && !step.refused()
	if step.Got != "" && step.Got != "ok" && !routineConfig {
		words = append(words, "->", step.Got)
	}
	if step.Expect != nil {
		words = append(words, "[want "+step.Expect.String()+"]")
	}
	// stringIf yields "" if its condition is false. Fields drops these empty words.
	return strings.Join(strings.Fields(strings.Join(words, " ")), " ")
}

// requestWords returns the words that describe a Request or Send step.
func (s Step) requestWords() []string {
	call := s.Call()
	name := strings.TrimSuffix(call.Stream+"/"+call.Consumer, "/")
	switch {
	case call.API == Ack:
		return []string{cmp.Or(s.Data, "+ACK"), name, fmt.Sprint("message ", s.Seq)}
	case s.config() != nil:
		return []string{call.API, name, s.config().without("name", "description").summary()}
	case call.API != Publish:
		return []string{call.API, name, call.Rest, cmp.Or(parseObject(s.Data).summary(), strings.TrimPrefix(s.Data, "{}"))}
	}
	// The payload is shown only if a user wrote the step. Only a fast batch publish has a fixed reply subject.
	words := []string{"publish", s.Subject, stringIf(s.Padding > 0, fmt.Sprint(s.Padding+len(s.Data), " bytes")),
		stringIf(s.Line > 0, fmt.Sprintf("%.40q", s.Data)), stringIf(s.Reply != "", "in a fast batch")}
	for _, key := range slices.Sorted(maps.Keys(s.Header)) {
		words = append(words, "["+key+":", strings.Join(s.Header[key], ", ")+"]")
	}
	return words
}

// summary formats the object like "(max_msgs: 1, storage: file)". It returns "" for an empty object.
func (o jsonObject) summary() string {
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(o)) {
		parts = append(parts, key+": "+strings.NewReplacer(`"`, "", `\u003e`, ">").Replace(string(o[key])))
	}
	return stringIf(len(o) > 0, "("+strings.Join(parts, ", ")+")")
}

// Fingerprint returns a string that is equal for scripts that differ only in names, numbers and waits. The
// explorer uses it to recognize duplicate findings.
func (s Script) Fingerprint() string {
	var shape strings.Builder
	for _, step := range s.Steps {
		body := step.config()
		if body == nil {
			body = parseObject(step.Data)
		}
		// Of all settings, only these count with their values. For the others, only their presence counts.
		for _, key := range []string{"storage", "retention", "ack_policy", "deliver_policy"} {
			shape.Write(body[key])
		}
		if step.Do != Wait && step.Do != Converge {
			_, _ = fmt.Fprintln(&shape, step.Do, step.Call().API, step.Fault.Verb, stringIf(step.Call().API == Ack, step.Data),
				slices.Sorted(maps.Keys(body)), slices.Sorted(maps.Keys(step.Header)))
		}
	}
	return shape.String()
}
