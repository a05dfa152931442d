// Package servertest starts plain nats-servers for the daemon's tests, connects to them, and waits.
//
// A wait for something that must happen has the limit [Patience], so a slow machine does not fail it. A wait for
// something that must not happen is short, and has a named constant in its test.
package servertest

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/loopback"
)

// Standalone returns the options of a server with JetStream and without a port.
func Standalone(storeDir string) *server.Options {
	return &server.Options{DontListen: true, JetStream: true, StoreDir: storeDir}
}

// Cluster returns the options of the servers n0, n1 and so on, with JetStream and the text of a configuration file.
// Route i of each leads to server i.
func Cluster(t testing.TB, size int, config string) (all []*server.Options) {
	t.Helper()
	ports, err := loopback.ReserveAll(size)
	must(t, err)
	t.Cleanup(func() { must(t, loopback.ReleaseAll(ports)) })
	for i, own := range ports {
		o := &server.Options{}
		must(t, o.ProcessConfigString(fmt.Sprintf("server_name: n%d\n%s", i, config)))
		o.JetStream, o.StoreDir = true, t.TempDir()
		o.Cluster = server.ClusterOpts{Name: "c", Host: loopback.Host, Port: int(netip.MustParseAddrPort(own.Addr).Port())}
		for _, p := range ports {
			o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: p.Addr})
		}
		all = append(all, o)
	}
	return all
}

// New returns a server that the caller starts and stops. By default it listens on a free port of loopback.
func New(t testing.TB, options *server.Options) *server.Server {
	t.Helper()
	o := options.Clone()
	o.Host, o.Port = cmp.Or(o.Host, loopback.Host), cmp.Or(o.Port, server.RANDOM_PORT)
	o.NoSigs, o.AuthTimeout = true, cmp.Or(o.AuthTimeout, Patience.Seconds())
	srv, err := server.NewServer(o)
	must(t, err)
	return srv
}

// Start runs a [New] server until the test ends.
func Start(t testing.TB, options *server.Options, beforeStart ...func(*server.Server) error) *server.Server {
	t.Helper()
	srv := New(t, options)
	for _, prepare := range beforeStart {
		must(t, prepare(srv))
	}
	srv.Start()
	t.Cleanup(func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	})
	if !srv.ReadyForConnections(Patience) {
		t.Fatal("the server does not start")
	}
	return srv
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
