package bench

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

func options(t *testing.T) Options {
	t.Helper()
	backend := process.New(process.Options{Dir: t.TempDir()})
	t.Cleanup(func() {
		if err := backend.Close(); err != nil {
			t.Errorf("close the cluster: %v", err)
		}
	})
	o := Options{Backend: backend, RunID: "test", Rounds: 1, Window: 50 * time.Millisecond, Note: t.Logf}
	var err error
	if o.Membershipd, err = program.Resolve(t.Context(), "membershipd", program.Options{}); err != nil {
		t.Fatal(err)
	}
	o.NATSServer, err = program.Resolve(t.Context(), "nats-server@"+program.LatestServer, program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// Servers report refused messages asynchronously. A load must not count them.
func TestRefusedMessages(t *testing.T) {
	o := options(t)
	spec := cluster.Spec{Build: o.NATSServer, PlainText: true, Config: &cluster.ServerConfig{Settings: map[string]any{
		"jetstream": map[string]any{},
		"authorization": map[string]any{
			"users":               []any{map[string]any{"user": "limited", "password": "limited"}},
			"default_permissions": map[string]any{"publish": map[string]any{"deny": "bench.core"}},
		},
	}}}
	err := o.withCluster(t.Context(), spec, func(s *session) error {
		// The harness's own user may publish anything.
		limited, err := nats.Connect(s.conns[0].ConnectedUrl(), nats.UserInfo("limited", "limited"),
			nats.Timeout(answerIn), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		if err != nil {
			return err
		}
		s.conns = append(s.conns, limited)
		if rate, err := corePublish(t.Context(), s, 50*time.Millisecond); err == nil {
			t.Errorf("got %.0f messages a second, want an error: the servers refuse them", rate)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
