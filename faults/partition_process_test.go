package faults_test

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/pki"
)

// TestPartitionOfProcesses cuts off one of three nats-server processes. The fault's probes measure the links before,
// during and after the partition.
func TestPartitionOfProcesses(t *testing.T) {
	const messages = 50
	admin, err := nkeys.CreateUser()
	must(t, err)
	c := startProcesses(t, admin)
	fillStream(t, c, admin, messages)
	victim := cluster.Find(c, "n2")

	injector := &faults.Injector{Cluster: c}
	err = injector.Run(t.Context(), faults.Partition()(victim.ID()), func(ctx context.Context) error {
		eventually(ctx, t, "the node loses its routes", func(ctx context.Context) error {
			var routes struct {
				Count int `json:"num_routes"`
			}
			if err := observe.GetJSON(ctx, victim.Endpoints().Monitor+"/routez", &routes); err != nil || routes.Count > 0 {
				return fmt.Errorf("%d routes (%w)", routes.Count, err)
			}
			return nil
		})
		return nil
	})
	if err != nil {
		t.Error(err)
	}

	eventually(t.Context(), t, "the node has the stream", func(ctx context.Context) error {
		view := observe.Node(ctx, victim)
		if stream := view.Stream("BUS/S"); view.Err != nil || stream == nil || stream.Msgs != messages {
			return fmt.Errorf("%+v (%w)", stream, view.Err)
		}
		return nil
	})
	waitHealthy(t, victim)
}

// startProcesses returns a healthy cluster of three nats-servers whose links can be cut.
func startProcesses(t *testing.T, admin nkeys.KeyPair) cluster.Cluster {
	t.Helper()
	server, err := program.Resolve(t.Context(), "nats-server@"+program.LatestServer, program.Options{})
	must(t, err)
	adminKey, err := admin.PublicKey()
	must(t, err)
	backend := process.New(process.Options{Dir: t.TempDir()})
	t.Cleanup(func() { must(t, backend.Close()) })
	c, err := backend.NewCluster(t.Context(),
		cluster.Spec{RunID: "test", Name: "partition", Build: server, AdminKey: adminKey, Partition: true})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close(context.Background())) })
	for _, node := range c.Nodes() {
		must(t, node.Start(t.Context()))
	}
	for _, node := range c.Nodes() {
		waitHealthy(t, node)
	}
	return c
}

// fillStream creates the stream S with three replicas, and publishes messages to it.
func fillStream(t *testing.T, c cluster.Cluster, admin nkeys.KeyPair, messages int) {
	t.Helper()
	roots := func() (*x509.CertPool, error) { return pki.Pool(c.(cluster.Secured).Trust().ClientRoots) }
	nc, err := client.Connect(t.Context(),
		client.Options{Servers: []string{c.Nodes()[0].Endpoints().Client}, Key: admin, Authorities: roots})
	must(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	must(t, err)
	eventually(t.Context(), t, "create the stream", func(ctx context.Context) error {
		_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
		return err
	})
	for i := range messages {
		eventually(t.Context(), t, "publish", func(ctx context.Context) error {
			_, err := js.Publish(ctx, "s", nil, jetstream.WithMsgID(fmt.Sprint(i)))
			return err
		})
	}
}

func waitHealthy(t *testing.T, node cluster.Node) {
	t.Helper()
	eventually(t.Context(), t, string(node.ID())+" is healthy", func(ctx context.Context) error {
		code, body, err := observe.Get(ctx, node.Endpoints().Ready)
		if err == nil && code != http.StatusOK {
			return fmt.Errorf("status %d: %s", code, body)
		}
		return err
	})
}

// eventually calls try until it succeeds. Its timeout is far longer than any step takes on a loaded machine.
func eventually(ctx context.Context, t *testing.T, what string, try func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := await.Retry(ctx, try); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
