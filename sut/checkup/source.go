package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Source is a way to ask servers. See [Monitor] and [Connection].
type Source interface {
	// look adds what the source can learn. It returns an error if no server answered.
	look(ctx context.Context, s *snapshot) error
}

// look asks all sources.
func look(ctx context.Context, sources []Source) (*snapshot, error) {
	s := &snapshot{}
	var errs []error
	for _, src := range sources {
		errs = append(errs, src.look(ctx, s))
	}
	if len(s.Nodes) == 0 {
		return nil, errors.Join(append([]error{ErrNoAnswer}, errs...)...)
	}
	if s.Access == serversAccess {
		s.Streams = gatherStreams(s.Nodes)
	}
	s.findSilent()
	return s, nil
}

// question is one of nats-server's monitoring endpoints, with its options for HTTP and for
// requests.
type question struct{ endpoint, query, body string }

var questions = []question{
	{"routez", "", ""},
	{"varz", "", ""},
	{"jsz", "accounts=true&streams=true&consumers=true&config=true",
		`{"accounts":true,"streams":true,"consumer":true,"config":true}`},
	// a full check can restart streams, until v2.10; the state of replicas is in jsz
	{"healthz", "js-server-only=true", `{"js-server-only":true}`},
}

// answer is what one server said, and when.
type answer struct {
	data           json.RawMessage
	sent, received time.Time
	from           DeployedNode // not over HTTP
}

// readNode reads a server's answers, by endpoint.
func readNode(answers map[string]answer) (node, error) {
	var n node
	v := answers["varz"]
	if err := json.Unmarshal(v.data, &n.varz); err != nil {
		return n, fmt.Errorf("read varz: %w", err)
	}
	if n.Name == "" {
		n.Name = n.ID
	}
	n.clockMin, n.clockMax = n.Now.Sub(v.received), n.Now.Sub(v.sent)
	var js jsz
	if json.Unmarshal(answers["jsz"].data, &js) == nil && !js.Disabled {
		for _, a := range js.Accounts {
			for i := range a.Streams { // older releases omit the configuration's copy of the name
				a.Streams[i].Config.Name = cmp.Or(a.Streams[i].Config.Name, a.Streams[i].Name)
			}
		}
		n.JS = &js
	}
	var routes struct {
		Routes []route `json:"routes"`
	}
	var health struct {
		Status string `json:"status"`
		Error  string `json:"error"`
	}
	if json.Unmarshal(answers["routez"].data, &routes) == nil {
		n.Routes = routes.Routes
	}
	if json.Unmarshal(answers["healthz"].data, &health) == nil && health.Status != "ok" && health.Status != "" {
		n.Health = cmp.Or(health.Error, health.Status)
	}
	return n, nil
}

// add adds a server that no other source has asked.
func (s *snapshot) add(n node) {
	if !slices.ContainsFunc(s.Nodes, func(o node) bool { return o.ID == n.ID }) {
		s.Nodes = append(s.Nodes, n)
		slices.SortFunc(s.Nodes, func(a, b node) int { return strings.Compare(a.Name, b.Name) })
	}
}

// findSilent lists the servers that others have routes to, and that said nothing themselves.
func (s *snapshot) findSilent() {
	for _, n := range s.Nodes {
		for _, r := range n.Routes {
			asked := slices.ContainsFunc(s.Nodes, func(o node) bool { return o.ID == r.RemoteID })
			if name := cmp.Or(r.Remote, r.RemoteID); !asked && !slices.Contains(s.Silent, name) {
				s.Silent = append(s.Silent, name)
			}
		}
	}
	slices.Sort(s.Silent)
}
