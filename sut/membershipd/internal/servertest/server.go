// Package servertest helps the daemon's tests start plain nats-servers, connect to them, and wait for conditions.
//
// A wait for something that must happen uses the generous timeout [WaitTimeout], so that a slow machine does not fail
// the test. A wait for something that must not happen should be short, and use a named constant in its test.
package servertest

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/loopback"
)

// Standalone returns options for a single JetStream server that accepts only in-process connections.
func Standalone(storeDir string) *server.Options {
	return &server.Options{DontListen: true, JetStream: true, StoreDir: storeDir}
}

// Cluster returns options for a JetStream cluster of servers named n0, n1 and so on. config is configuration file text
// that applies to every server. In each server's options, Routes[i] is the address of server i.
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

// New returns a server that the caller must start and stop. By default it listens on a free loopback port.
func New(t testing.TB, options *server.Options) *server.Server {
	t.Helper()
	o := options.Clone()
	o.Host, o.Port = cmp.Or(o.Host, loopback.Host), cmp.Or(o.Port, server.RANDOM_PORT)
	o.NoSigs, o.AuthTimeout = true, cmp.Or(o.AuthTimeout, WaitTimeout.Seconds())
	srv, err := server.NewServer(o)
	must(t, err)
	return srv
}

// Start creates a server with [New], calls the beforeStart hooks, and runs the server until the test ends.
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
	if !srv.ReadyForConnections(WaitTimeout) {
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
