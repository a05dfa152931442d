//go:build long

package membershipd

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

func TestShortNodeStepsOutAndReturns(t *testing.T) {
	t.Parallel()
	var freeMiB atomic.Int64 // on n3, whose reserve is 64 MiB
	freeMiB.Store(1000)
	c := newInProcess(t, func(m *Config) {
		if err := m.ReadSettings(putFile(t, m.DataDir+".conf", "server_tags: ["+m.Name+"]", 0o600), nil); err != nil {
			t.Fatal(err)
		}
	})
	c.prepare = func(d *testNode) {
		if d.cfg.Name == "n3" {
			d.store.volume = func(string) space.Volume { return space.Volume{Size: 1 << 30, Free: freeMiB.Load() << 20} }
		}
	}
	c.startAll()
	ctx, js := servertest.Context(t), NewPatientJetStream(t, c.nodes[0].running.Load().Bus)
	says := func(status int, text string) {
		t.Helper()
		untilTrue(t, "/healthz of n3 says "+text, func() bool {
			request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.confs[2].HTTPListen+"/healthz", nil)
			answer, err := http.DefaultClient.Do(request)
			if err != nil {
				return false
			}
			defer answer.Body.Close() //nolint:errcheck // only read
			body, _ := io.ReadAll(answer.Body)
			return answer.StatusCode == status && strings.Contains(string(body), text)
		})
	}
	takes := func(stream string) {
		t.Helper()
		untilTrue(t, stream+" takes a write", func() bool {
			_, err := js.Publish(ctx, stream, nil)
			return err == nil
		})
	}
	for _, config := range []jetstream.StreamConfig{
		{Name: "THREE", Replicas: 3},
		{Name: "MEMORY", Replicas: 1, Storage: jetstream.MemoryStorage,
			Placement: &jetstream.Placement{Tags: []string{"n3"}}},
		{Name: "ELSEWHERE", Replicas: 1, Placement: &jetstream.Placement{Tags: []string{"n2"}}},
	} {
		if _, err := js.CreateStream(ctx, config); err != nil {
			t.Fatal(err)
		}
	}

	freeMiB.Store(20)
	says(http.StatusServiceUnavailable, `the stream "BUS/MEMORY" needs it`)
	untilTrue(t, "a write to n3 is refused", func() bool {
		_, err := js.Publish(ctx, "THREE", nil)
		return err != nil && strings.Contains(err.Error(), "the disk of n3")
	})
	takes("ELSEWHERE")

	freeMiB.Store(50)
	takes("THREE")
	if err := js.DeleteStream(ctx, "MEMORY"); err != nil {
		t.Fatal(err)
	}
	freeMiB.Store(20)
	says(http.StatusServiceUnavailable, "stays out")
	takes("THREE")

	freeMiB.Store(1000)
	says(http.StatusOK, "ok")
}
