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

// actionArgs are the parameters of all operator actions that the script needs.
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

// Defaults of package faults.
const (
	defaultPause = 10 * time.Second // of pause-consumer
	defaultDelay = 10 * time.Second // of rollout
)

// operate translates an operator action that had taken effect at the event end. It reports whether
// the script can do it: reload and push-account need files that no bundle has.
func (s *script) operate(st step, e history.Event, end int) bool {
	args := argsOf[actionArgs](st)
	ok := s.operateOnStream(st, args, s.changes(st, end))
	if !ok {
		ok = s.operateOnNodes(st, args, e.Nodes)
	}
	s.operates = s.operates || ok
	return ok
}

// changes lists what an action did to its stream, in the words of the JetStream API.
func (s *script) changes(st step, end int) []history.Change {
	return slices.DeleteFunc(history.Changes(&history.History{Events: s.h.Events[st.event:end]}),
		func(c history.Change) bool { return c.Stream != st.Target.Stream })
}

func (s *script) operateOnStream(st step, args actionArgs, changes []history.Change) bool {
	stream := st.Target.Stream
	switch st.Verb {
	case "edit-stream", "edit-consumer", "create-consumer", "delete-consumer", "delete-stream", "recreate-stream":
		s.repeat(changes)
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
		if args.Cluster != "" {
			return false
		}
		s.add("c.move(%q, %q, %#v)", stream, args.From, args.Tags)
	case "backup-stream":
		s.add("c.backup(%q, %t) // with consumers", stream, args.Consumers == nil || *args.Consumers)
	case "restore-stream":
		if len(changes) == 0 {
			return false
		}
		s.add("c.restore(%q, %#q)", stream, changes[len(changes)-1].After)
	default:
		return false
	}
	return true
}

// repeat makes the same changes.
func (s *script) repeat(changes []history.Change) {
	for i, c := range changes {
		name := group(faults.Target{Stream: c.Stream, Consumer: c.Consumer})
		switch c.Kind {
		case history.ChangeEdited:
			s.add("c.update(%q, %#q)", name, difference(c.Before, c.After))
		case history.ChangeDeleted:
			s.add("c.remove(%q)", name)
		case history.ChangeCreated:
			if i > 0 && changes[i-1].Kind == history.ChangeDeleted {
				s.sleep(time.Duration(c.From-changes[i-1].To), name+" is missing")
			}
			s.add("c.declare(%q, %#q)", name, c.After)
		default:
			s.lack(name + " was " + string(c.Kind))
		}
	}
}

// difference returns the settings that differ in a configuration, with null for those that it
// lacks.
func difference(before, after string) string {
	var old map[string]json.RawMessage
	now := map[string]json.RawMessage{}
	if json.Unmarshal([]byte(before), &old) != nil || json.Unmarshal([]byte(after), &now) != nil || now == nil {
		return after
	}
	for key := range old {
		if _, kept := now[key]; !kept {
			now[key] = nil
		}
	}
	maps.DeleteFunc(now, func(key string, v json.RawMessage) bool { return bytes.Equal(v, old[key]) })
	return readable(now)
}

// readable encodes JSON that was decoded before, and leaves the wildcard '>' as it is.
func readable(v any) string {
	b, _ := json.Marshal(v)
	return strings.ReplaceAll(string(b), `\u003e`, ">")
}

func (s *script) operateOnNodes(st step, args actionArgs, recorded []string) bool {
	nodes := func() string {
		s.choose(st, recorded)
		return s.nodesOf(st.Label)
	}
	if args.To != "" && !semver.IsValid(args.To) { // a build of the user's own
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
