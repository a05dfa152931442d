package export

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
)

// recordBytes is what a message takes in a stream beside its payload: a header with its id, the
// subject, and the record's own fields.
const recordBytes = 110

// startClients creates the user's streams and consumers, and starts publishers as the run had them.
// Other clients are missing.
func (s *script) startClients(st step) {
	for _, o := range s.clients.Objects {
		if !slices.Contains(s.declared, o.Name) {
			s.add("c.declare(%q, %#q)", o.Name, readable(o.Config))
			s.declared, s.operates = append(s.declared, o.Name), true
		}
	}
	for _, stream := range s.clients.Publishers {
		s.publishers(stream, s.h.Events[st.event].At)
	}
	for _, name := range s.clients.Others {
		s.lack("clients: " + name)
	}
}

// publishers reads rate and size from the record.
func (s *script) publishers(stream string, since int64) {
	clients := map[string]bool{}
	subject, ops, first, last := "", 0, int64(0), int64(0)
	for _, op := range s.h.Ops {
		if op.Kind != history.Publish || op.Target != stream || op.Invoke < since || op.Outcome != history.OK {
			continue
		}
		if ops++; ops == 1 {
			first, subject = op.Invoke, op.Key
		}
		clients[op.Client], last = true, op.Invoke
	}
	if last <= first {
		s.lack("clients: publishers to " + stream)
		return
	}
	if !slices.Contains(s.declared, stream) {
		subject, _, _ = strings.Cut(subject, ".")
		subject += ".>"
	}
	replicas, size := s.shape(stream)
	rate := float64(ops) / time.Duration(last-first).Seconds() / float64(len(clients))
	s.add("c.publish(%q, %q, %d, %d, %.0f, %d) // replicas, clients, messages a second each, bytes", stream,
		subject, replicas, len(clients), max(1, rate), size)
}

// shape returns the replicas that a stream had at first, and the size of its messages.
func (s *script) shape(stream string) (replicas, size int) {
	for _, r := range s.h.Replicas {
		if strings.HasSuffix(r.Target, "/"+stream) && r.Source == history.SourceJsz {
			replicas = max(replicas, r.Replicas)
			size = max(size, int(r.Bytes/max(1, r.Msgs))-recordBytes)
		}
	}
	if replicas == 0 { // the stream was lost
		replicas, size = min(3, len(s.nodes)), 128
	}
	for _, st := range s.steps {
		if st.Verb == verb.Scale && st.Target.Stream == stream {
			return argsOf[verb.Scaling](st).From, size
		}
	}
	for _, c := range history.Changes(s.h) {
		var before struct {
			Replicas int `json:"num_replicas"`
		}
		if c.Stream == stream && c.Consumer == "" && json.Unmarshal([]byte(c.Before), &before) == nil {
			return before.Replicas, size
		}
	}
	return replicas, size
}
