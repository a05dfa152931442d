package seam

import (
	"net/url"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/loopback"
)

func TestExpectMembers(t *testing.T) {
	ports, err := loopback.ReserveAll(3)
	if err != nil {
		t.Fatal(err)
	}
	defer loopback.ReleaseAll(ports) //nolint:errcheck // the test is over
	o := &server.Options{ServerName: "n1", Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, NoSigs: true,
		StoreDir: t.TempDir(), Cluster: server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: server.RANDOM_PORT}}
	for _, p := range ports {
		o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: p.Addr})
	}
	srv, err := server.NewServer(o)
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	defer srv.WaitForShutdown()
	defer srv.Shutdown()
	meta := MetaNode(srv)
	for _, others := range [][]string{{"aaaaaaaa", "bbbbbbbb"}, {"aaaaaaaa", "cccccccc"}, nil} {
		ExpectMembers(meta, others)
		got, want := slices.Sorted(slices.Values(meta.PeerNames())), slices.Sorted(slices.Values(append(others, meta.ID())))
		if !slices.Equal(got, want) || meta.ClusterSize() != len(ports) {
			t.Errorf("the members are %q of %d, want %q", got, meta.ClusterSize(), want)
		}
	}
}
