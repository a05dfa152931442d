package founding

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http/httptest"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// Two of three nodes run and are empty. A frozen third node must hold up the founding even if as many addresses are
// open as nodes are empty, which happens when the second node can connect to the first but not the other way around.
func TestEachOpenAddressNeedsAnEmptyNode(t *testing.T) {
	for name, routeTLS := range map[string]*tls.Config{"plain": nil, "TLS": loopbackTLS()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			surveyWithFrozenNode(t, routeTLS)
		})
	}
}

// loopbackTLS returns a configuration for both ends of a route, with the certificate of package httptest.
func loopbackTLS() *tls.Config {
	web := httptest.NewTLSServer(nil)
	defer web.Close()
	roots := x509.NewCertPool()
	roots.AddCert(web.Certificate())
	return &tls.Config{Certificates: web.TLS.Certificates, RootCAs: roots, MinVersion: tls.VersionTLS13}
}

func surveyWithFrozenNode(t *testing.T, routeTLS *tls.Config) {
	options := servertest.Cluster(t, 3, `
		accounts { SYS { users: [{user: sys, password: sys}] } }
		system_account: SYS`)
	var servers []*server.Server
	for _, o := range options[:2] {
		o.Cluster.TLSConfig = routeTLS
		servers = append(servers, servertest.Start(t, o))
	}
	sys := servertest.Connect(t, servers[0], nats.UserInfo("sys", "sys"))
	frozen, err := net.Listen("tcp", net.JoinHostPort(loopback.Host, "0")) // the kernel accepts, but nobody answers
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close() //nolint:errcheck // nothing was written
	first, second, closed := options[0].Routes[0].Host, options[0].Routes[1].Host, options[0].Routes[2].Host

	survey := func(routes ...string) storeSurvey {
		f := &Founder{Name: servers[0].Name(), Routes: routes, TLS: routeTLS, Log: slog.New(slog.DiscardHandler)}
		return f.survey(t.Context(), servers[0], seam.MetaNode(servers[0]), sys)
	}
	servertest.WaitUntil(t, "two reachable nodes may found the cluster", func() bool {
		ids, _ := survey(first, second, closed).founders(3)
		return len(ids) == 2
	})
	var s storeSurvey
	servertest.WaitUntil(t, "both nodes answer", func() bool {
		s = survey(first, closed, frozen.Addr().String())
		return len(s.empty) == 2 && len(s.open) == 2
	})
	if ids, obstacle := s.founders(3); ids != nil || obstacle == "" {
		t.Errorf("%v may found the cluster, although the node at %s is unknown", s.empty, frozen.Addr())
	}
}
