package app

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/app/drive"
)

func TestServiceThatAnswersItsDriverIsNotAbsent(t *testing.T) {
	for _, status := range []int{http.StatusCreated, http.StatusServiceUnavailable} {
		ctx, stop := context.WithCancel(t.Context())
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			stop()
			w.WriteHeader(status)
		}))
		t.Cleanup(server.Close)
		relay := newStage(t)
		relay.short()
		g := relay.app
		g.Compose = guestWith(drive.Spec{}).Compose
		d := g.driver(drive.Spec{HTTP: "http://shop:8080", Rate: 100})
		d.Dial = func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("tcp", server.Listener.Addr().String())
		}
		_, err := d.Work(ctx, relay.env)
		relay.must(err)
		g.drivers.requests = []*drive.Driver{d}
		api, other := relay.service("api"), relay.service("other")
		g.markNonClients(ctx)
		if api.missingConnection() == (status == http.StatusCreated) || !other.missingConnection() {
			t.Errorf("status %d: api is absent: %t; the other one: %t", status, api.missingConnection(),
				other.missingConnection())
		}
	}
}

// service adds one that runs, and dials no node.
func (s *stage) service(name string) *instance {
	in, err := s.app.newInstance(Spec{Name: name, Service: name}, 0)
	s.must(err)
	in.tap, in.process = s.app.tap.AddExternalInstance(name, in.nodes, nil), &service{send: func(syscall.Signal) {}}
	s.app.instances = append(s.app.instances, in)
	return in
}
