package workload_test

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
)

// settings is a control API that stores settings in a map. One in ten puts returns an error.
type settings struct {
	mu    sync.Mutex
	rev   uint64
	data  map[string]setting
	puts  int
	trail []auditRecord
}

type auditRecord struct{ Seq, Revision, Who, What, Bucket, Name any }

type setting struct {
	Name     string  `json:"name"`
	Value    string  `json:"value"`
	Revision uint64  `json:"revision"`
	Expect   *uint64 `json:"expect,omitempty"`
}

func (s *settings) put(r micro.Request) (any, string) {
	var in setting
	if err := json.Unmarshal(r.Data(), &in); err != nil || in.Name == "" || in.Value == "" {
		return nil, "invalid"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.puts++
	if s.puts%20 == 7 {
		return nil, "unavailable"
	}
	if in.Expect != nil && *in.Expect != s.data[in.Name].Revision {
		return nil, "conflict"
	}
	revision := s.store(in)
	if s.puts%10 == 4 {
		return nil, "unknown" // although the setting is stored
	}
	return map[string]uint64{"revision": revision}, ""
}

func (s *settings) store(in setting) uint64 {
	s.rev++
	s.data[in.Name] = setting{Name: in.Name, Value: in.Value, Revision: s.rev}
	s.trail = append(s.trail, auditRecord{Seq: s.rev, Revision: s.rev, Who: "admin", What: "settings.put",
		Bucket: "UNIBUS_settings", Name: in.Name})
	return s.rev
}

func (s *settings) get(r micro.Request) (any, string) {
	var in setting
	if err := json.Unmarshal(r.Data(), &in); err != nil {
		return nil, "invalid"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if x, ok := s.data[in.Name]; ok {
		return x, ""
	}
	return nil, "not_found"
}

func (s *settings) list(micro.Request) (any, string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := []setting{{Name: "unibus.replicas", Value: "3", Revision: 1}} // not the workload's own
	for _, x := range s.data {
		out = append(out, x)
	}
	return map[string]any{"settings": out}, ""
}

func (s *settings) audit(micro.Request) (any, string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return map[string]any{"records": slices.Clone(s.trail)}, ""
}

func (s *settings) serve(t *testing.T, nc *nats.Conn) {
	t.Helper()
	svc, err := micro.AddService(nc, micro.Config{Name: "unibus", Version: "1.0.0"})
	if err != nil {
		t.Fatal(err)
	}
	for name, f := range map[string]func(micro.Request) (any, string){
		"settings.put": s.put, "settings.get": s.get, "settings.list": s.list, "audit.list": s.audit,
	} {
		h := micro.HandlerFunc(func(r micro.Request) {
			out, code := f(r)
			if code != "" {
				_ = r.Error(code, "a sentence about it", nil)
				return
			}
			_ = r.RespondJSON(out)
		})
		err := svc.AddEndpoint(strings.ReplaceAll(name, ".", "-"), h, micro.WithEndpointSubject("unibus.v1."+name))
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
}

func TestControl(t *testing.T) {
	t.Parallel()
	ctx, b := newTestbed(t, 1)
	b.start(ctx, t)
	nc, err := nats.Connect(b.Nodes()[0].Endpoints().Client, nats.Nkey(b.env.Identity.Public(), b.env.Identity.Sign))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	(&settings{data: map[string]setting{}}).serve(t, nc)
	ws := []workload.Workload{&workload.Control{Keys: 3, Rate: 100}}
	setUp(ctx, t, b, ws...)
	run(ctx, t, b, ws, func() { eventually(ctx, t, "300 operations", func() bool { return b.ops("") >= 300 }) })
	h := b.drain(ctx, t, ws)
	for _, c := range []check.Checker{
		check.KVLinearizable{Target: workload.ControlTarget, Keys: 3, MinOps: 200},
		check.KVDurable{Target: workload.ControlTarget, MinKeys: 3},
		check.Audited{Target: workload.ControlTarget},
	} {
		if r := check.Judge(c, h); r.Verdict != check.Pass {
			t.Errorf("%s: got %s: %s, want pass", c.Name(), r.Verdict, r.Reason)
		}
	}
	outcomes := map[string]history.Outcome{}
	for _, o := range h.Ops {
		outcomes[o.Err] = o.Outcome
	}
	want := map[string]history.Outcome{"": history.OK, "conflict": history.Failed, "unavailable": history.Failed,
		"unknown": history.Unknown}
	if !maps.Equal(outcomes, want) {
		t.Errorf("the outcomes by error are %v, want %v", outcomes, want)
	}
}
