package export

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
)

// This file translates the operator actions of a recorded run, such as a purge or an upgrade, into Go code for a
// standalone test. The generated lines call helpers in operator_test.go.txt on c, the test's cluster. Whatever the test
// cannot reproduce is noted in it as missing.

// actionArgs is the union of the parameters of all operator actions that can be exported.
type actionArgs struct {
	Subject, Preferred, From, Stream, To, Probe string

	Keep, Seq int
	Tags      []string
	Cluster   string
	Wipe      bool
	NoErase   bool `json:"no_erase"`
	LameDuck  bool `json:"lame_duck"`
	Consumers *bool
	Pause     faults.Duration
	Grace     faults.Duration
	Delay     *faults.Duration
}

// These must match the defaults in package faults.
const (
	defaultPause = 10 * time.Second // of pause-consumer
	defaultDelay = 10 * time.Second // of rollout
)

// translateAction emits the code for an operator action that took effect at event e, whose index is end. It returns
// false if the action cannot be exported. For example, reload and push-account need files that are not in a bundle.
func (s *script) translateAction(st step, e history.Event, end int) bool {
	args := argsOf[actionArgs](st)
	ok := s.translateStreamAction(st, args, s.changes(st, end))
	if !ok {
		ok = s.translateNodeAction(st, args, e.Nodes)
	}
	s.operates = s.operates || ok // the test then needs operator_test.go.txt
	return ok
}

// changes returns the changes to the step's stream and its consumers that were recorded between the start of the step
// and the event with index end.
func (s *script) changes(st step, end int) []history.Change {
	return slices.DeleteFunc(history.Changes(&history.History{Events: s.h.Events[st.event:end]}),
		func(c history.Change) bool { return c.Stream != st.Target.Stream })
}

// translateStreamAction emits the code for an action on a stream or consumer, and reports whether it could.
func (s *script) translateStreamAction(st step, args actionArgs, changes []history.Change) bool {
	stream := st.Target.Stream
	switch st.Verb {
	case "edit-stream", "edit-consumer", "create-consumer", "delete-consumer", "delete-stream", "recreate-stream":
		s.replayChanges(changes)
		return len(changes) > 0
	case "pause-consumer":
		s.add("c.pauseConsumer(%q, %d*time.Millisecond)", group(st.Target),
			cmp.Or(time.Duration(args.Pause), defaultPause).Milliseconds())
	case "purge":
		s.add("c.purge(%q, %q, %d, %d) // subject, keep, up to the sequence", stream, args.Subject, args.Keep, args.Seq)
	case "delete-message":
		s.add("c.deleteMessage(%q, %d, %t) // sequence or 0 for the last, no erase", stream, args.Seq, args.NoErase)
	case "step-down":
		s.add("c.stepDown(%q, %q)", group(st.Target), args.Preferred)
	case "move-stream":
		if args.Cluster != "" { // the helper takes no destination cluster
			return false
		}
		s.add("c.move(%q, %q, %#v)", stream, args.From, args.Tags)
	case "backup-stream":
		s.add("c.backup(%q, %t) // with consumers", stream, args.Consumers == nil || *args.Consumers)
	case "restore-stream":
		if len(changes) == 0 {
			return false
		}
		// After is the stream's configuration after the change, as JSON.
		s.add("c.restore(%q, %#q)", stream, changes[len(changes)-1].After)
	default:
		return false
	}
	return true
}

// replayChanges emits code that makes the recorded changes to streams and consumers.
func (s *script) replayChanges(changes []history.Change) {
	for i, c := range changes {
		name := group(faults.Target{Stream: c.Stream, Consumer: c.Consumer}) // STREAM or STREAM/CONSUMER
		switch c.Kind {
		case history.ChangeEdited:
			s.add("c.update(%q, %#q)", name, configDiff(c.Before, c.After))
		case history.ChangeDeleted:
			s.add("c.remove(%q)", name)
		case history.ChangeCreated:
			if i > 0 && changes[i-1].Kind == history.ChangeDeleted {
				// Keep the time between the end of the deletion and the start of the creation.
				s.sleep(time.Duration(c.From-changes[i-1].To), name+" is missing")
			}
			s.add("c.declare(%q, %#q)", name, c.After)
		default:
			s.lack(name + " was " + string(c.Kind))
		}
	}
}

// configDiff returns a JSON object with the settings that differ between two configurations. A removed setting is
// null. If either configuration is not a JSON object, it returns after.
func configDiff(before, after string) string {
	var old map[string]json.RawMessage
	diff := map[string]json.RawMessage{}
	if json.Unmarshal([]byte(before), &old) != nil || json.Unmarshal([]byte(after), &diff) != nil || diff == nil {
		return after
	}
	for key := range old {
		if _, kept := diff[key]; !kept {
			diff[key] = nil
		}
	}
	maps.DeleteFunc(diff, func(key string, v json.RawMessage) bool { return bytes.Equal(v, old[key]) })
	return readableJSON(diff)
}

// readableJSON encodes v, which must have come from JSON, without escaping the wildcard '>'.
func readableJSON(v any) string {
	b, _ := json.Marshal(v)
	return strings.ReplaceAll(string(b), `\u003e`, ">")
}

// translateNodeAction emits the code for an action on nodes, and reports whether it could. recorded are the nodes that
// the action affected in the run.
func (s *script) translateNodeAction(st step, args actionArgs, recorded []string) bool {
	// nodes decides how the test finds the step's nodes, and returns their Go expression.
	nodes := func() string {
		s.choose(st, recorded)
		return s.nodesOf(st.Label)
	}
	if args.To != "" && !semver.IsValid(args.To) { // a custom build, which the test cannot install
		return false
	}
	switch st.Verb {
	case "add-node":
		if args.Wipe {
			s.add("c.wipe(%s)", nodes())
		}
		s.add("c.join(%s)", nodes())
	case "peer-remove":
		s.add("c.removePeer(%q, %s)", args.Stream, nodes())
	case "upgrade":
		s.add("c.upgrade(%q, %t, %s) // whether in lame duck mode", args.To, args.LameDuck, nodes())
	case "rollout":
		if args.Grace != 0 || args.Probe != "" {
			s.lack("the grace and the probe of the rollout: it waits for each exit, and then for /healthz")
		}
		delay := defaultDelay
		if args.Delay != nil {
			delay = time.Duration(*args.Delay)
		}
		s.add("c.rollout(%q, %d*time.Millisecond, %s) // the nodes keep their addresses", args.To, delay.Milliseconds(),
			nodes())
	default:
		return false
	}
	return true
}
