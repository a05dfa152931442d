package export

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
)

// This file translates the clients of a recorded run into Go code for a standalone test. A script collects the lines of
// that code, in which c is the generated test's cluster, and a list of what the test lacks compared with the run.

// messageOverhead is the approximate number of bytes that a stored message takes in addition to its payload: the
// message ID header, the subject, and the store's own fields.
const messageOverhead = 110

// startClients emits code that creates the user's streams and consumers, and starts publishers like those of the run.
// Other clients cannot be exported, and are noted as missing.
func (s *script) startClients(st step) {
	for _, o := range s.clients.Objects {
		if !slices.Contains(s.declared, o.Name) { // not yet created by an earlier step
			s.add("c.declare(%q, %#q)", o.Name, readableJSON(o.Config))
			s.declared = append(s.declared, o.Name)
			s.operates = true // the test needs the helpers in operator_test.go
		}
	}
	for _, stream := range s.clients.Publishers {
		s.startPublishers(stream, s.h.Events[st.event].At)
	}
	for _, name := range s.clients.Others {
		s.lack("clients: " + name)
	}
}

// startPublishers emits code that publishes to a stream. It estimates the number of clients and their rate from the
// run's acknowledged publishes that began at or after since.
func (s *script) startPublishers(stream string, since int64) {
	clients := map[string]bool{}
	var (
		subject     string
		ops         int
		first, last int64 // when the first and the last acknowledged publish began
	)
	for _, op := range s.h.Ops {
		sentAt := op.Invoke // in nanoseconds
		if op.Kind != history.Publish || op.Target != stream || sentAt < since || op.Outcome != history.OK {
			continue
		}
		ops++
		if ops == 1 {
			first = sentAt
			subject = op.Key
		}
		last = sentAt
		clients[op.Client] = true
	}
	if last <= first { // a rate needs two publishes
		s.lack("clients: publishers to " + stream)
		return
	}
	// The stream is not one of the user's, so use a wildcard below the subject's first token: "orders.7" gives
	// "orders.>".
	if !slices.Contains(s.declared, stream) {
		subject, _, _ = strings.Cut(subject, ".")
		subject += ".>"
	}
	replicas, size := s.replicasAndSize(stream)
	rate := float64(ops) / time.Duration(last-first).Seconds() / float64(len(clients))
	s.add("c.publish(%q, %q, %d, %d, %.0f, %d) // replicas, clients, messages a second each, bytes", stream,
		subject, replicas, len(clients), max(1, rate), size)
}

// replicasAndSize returns a stream's initial replica count and its average payload size.
func (s *script) replicasAndSize(stream string) (replicas, size int) {
	// h.Replicas holds snapshots of replicas, named "ACCOUNT/STREAM". Use the snapshots from the nodes' /jsz endpoints.
	for _, r := range s.h.Replicas {
		if strings.HasSuffix(r.Target, "/"+stream) && r.Source == history.SourceJsz {
			replicas = max(replicas, r.Replicas)
			size = max(size, int(r.Bytes/max(1, r.Msgs))-messageOverhead)
		}
	}
	if replicas == 0 { // the stream was lost
		const defaultReplicas, defaultSize = 3, 128
		replicas, size = min(defaultReplicas, len(s.nodes)), defaultSize
	}
	// If the run scaled or updated the stream, the first such change has the initial replica count.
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
