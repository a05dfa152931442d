//go:build long

package membershipd_test

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// backupLab is a cluster with an administrator who makes streams and backups.
type backupLab struct {
	*testCluster
	client *control.Client
	js     membershipd.PatientJetStream
}

func quiet(string, int64) {}

// TestBackupOfHardStreams has streams that nats-server does not restore as it saved them, and streams
// that it cannot save.
func TestBackupOfHardStreams(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	c.startAll(t)
	c.converge(t, testShape, 0, 1, 2)
	admin := c.dial(t, c.admin, 0, 1, 2)
	l := backupLab{c, admin, membershipd.NewPatientJetStream(t, admin.Conn())}
	t.Run("limits", l.testLimits)
	t.Run("refusals", l.testRefusals)
	t.Run("node down", l.testNodeDown)
}

// create makes a stream, and publishes messages of these sizes.
func (l backupLab) create(t *testing.T, config jetstream.StreamConfig, sizes ...int) jetstream.Stream {
	t.Helper()
	config.Replicas = max(config.Replicas, 1)
	s, err := l.js.CreateStream(t.Context(), config)
	for _, size := range sizes {
		if err == nil {
			_, err = l.js.JetStream.Publish(t.Context(), s.CachedInfo().Config.Subjects[0], make([]byte, size))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (l backupLab) update(t *testing.T, name string, change func(*jetstream.StreamConfig)) {
	t.Helper()
	config := l.info(t, name).Config
	change(&config)
	if _, err := l.js.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
}

func (l backupLab) info(t *testing.T, name string) *jetstream.StreamInfo {
	t.Helper()
	s, err := l.js.Stream(t.Context(), name)
	if err != nil {
		t.Fatalf("stream %s: %v", name, err)
	}
	return s.CachedInfo()
}

// content describes the settings, consumers and messages of streams.
func (l backupLab) content(t *testing.T, names ...string) (all []string) {
	t.Helper()
	for _, name := range names {
		s, err := l.js.Stream(t.Context(), name)
		if err != nil {
			t.Fatalf("stream %s: %v", name, err)
		}
		info := s.CachedInfo()
		config, err := json.Marshal(info.Config)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, fmt.Sprintf("%s with %d consumers\n", config, info.State.Consumers))
		for seq := info.State.FirstSeq; seq <= info.State.LastSeq; seq++ {
			m, err := s.GetMsg(t.Context(), seq)
			if err != nil {
				t.Fatalf("%s, message %d: %v", name, seq, err)
			}
			all = append(all, fmt.Sprintf("%d %s %s %v %x\n", seq, m.Subject, m.Time, m.Header, sha256.Sum256(m.Data)))
		}
	}
	return all
}

func (l backupLab) save(t *testing.T, names ...string) *backup.File {
	t.Helper()
	f, err := backup.Create(t.Context(), l.client, filepath.Join(t.TempDir(), "b.tar"), names, nil, quiet)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func (l backupLab) replace(ctx context.Context, f *backup.File, dryRun bool, p backup.Progress, names ...string) error {
	_, err := f.Restore(ctx, l.client, backup.Choice{Streams: names, Replace: names, DryRun: dryRun,
		Replaced: f.Path + ".replaced"}, p, func(string) {})
	return err
}

func (l backupLab) deleteAll(t *testing.T, want ...string) {
	t.Helper()
	names, err := backup.StreamNames(t.Context(), l.client)
	if err != nil || !slices.Equal(names, want) {
		t.Errorf("the streams are %q, %v; want %q", names, err, want)
	}
	for _, name := range names {
		if err := l.js.DeleteStream(t.Context(), name); err != nil {
			t.Error(err)
		}
	}
}

// testLimits replaces streams with messages above max_payload and max_msg_size, and interrupts that.
func (l backupLab) testLimits(t *testing.T) {
	raw, err := net.Dial("tcp", l.configs[0].ClientListen)
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close() //nolint:errcheck // only read
	if info, err := bufio.NewReader(raw).ReadString('\n'); !strings.Contains(info, `"max_payload":1048576`) {
		t.Errorf("clients are greeted with %s, %v", info, err)
	}
	if err := l.client.Conn().Publish("x", make([]byte, 1<<20+1)); !errors.Is(err, nats.ErrMaxPayload) {
		t.Errorf("a client publishes more than 1 MiB: %v", err)
	}
	l.create(t, jetstream.StreamConfig{Name: "BIG"}, 1<<20, 10)
	l.create(t, jetstream.StreamConfig{Name: "COPY", Replicas: testShape, Storage: jetstream.MemoryStorage,
		Sources: []*jetstream.StreamSource{{Name: "BIG"}}})
	l.create(t, jetstream.StreamConfig{Name: "MIRROR", Mirror: &jetstream.StreamSource{Name: "BIG"}})
	l.create(t, jetstream.StreamConfig{Name: "SEALED", Replicas: testShape}, 2000, 10)
	for _, name := range []string{"a", "b"} {
		if _, err := l.js.CreateConsumer(t.Context(), "SEALED", jetstream.ConsumerConfig{Durable: name,
			Replicas: testShape}); err != nil {
			t.Fatal(err)
		}
	}
	if !servertest.Eventually(func() bool {
		return l.info(t, "COPY").State.Msgs == 2 && l.info(t, "MIRROR").State.Msgs == 2
	}) {
		t.Fatal("the messages are not copied")
	}
	l.update(t, "MIRROR", func(c *jetstream.StreamConfig) { c.MaxMsgSize = 1000 })
	l.update(t, "SEALED", func(c *jetstream.StreamConfig) { c.MaxMsgSize, c.MaxConsumers, c.Sealed = 1000, 1, true })
	if err := l.replace(t.Context(), l.save(t, "BIG"), true, quiet, "BIG"); err == nil ||
		!strings.Contains(err.Error(), "COPY sources BIG") {
		t.Errorf("a dry run that would make COPY repeat messages: %v", err)
	}
	names := []string{"COPY", "MIRROR", "SEALED"}
	want, f := l.content(t, names...), l.save(t, names...)
	if err := l.replace(t.Context(), f, false, quiet, names...); err != nil {
		t.Fatal(err)
	}
	if got := l.content(t, names...); !slices.Equal(got, want) {
		t.Errorf("restored\n%s\nwant\n%s", got, want)
	}

	f = l.save(t, names...)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	err = l.replace(ctx, f, false, func(stream string, _ int64) {
		if _, err := os.Stat(f.Path + ".replaced"); err == nil && stream == "SEALED" {
			interrupt()
		}
	}, names...)
	if err == nil || !strings.Contains(err.Error(), "the previous stream SEALED was put back") {
		t.Errorf("an interrupted restore: %v", err)
	}
	if got := l.content(t, names...); !slices.Equal(got, want) {
		t.Errorf("after the interrupt\n%s\nwant\n%s", got, want)
	}
	l.deleteAll(t, "BIG", "COPY", "MIRROR", "SEALED")
}

// testRefusals changes the cluster so that it would refuse a stream of the backup.
func (l backupLab) testRefusals(t *testing.T) {
	refuses := func(f *backup.File, name, why string) {
		t.Helper()
		created := l.info(t, name).Created
		for _, dryRun := range []bool{true, false} {
			err := l.replace(t.Context(), f, dryRun, quiet, name)
			if err == nil || !strings.Contains(err.Error(), "nothing was changed") || !strings.Contains(err.Error(), why) {
				t.Errorf("dry run %t: got %v, want %q", dryRun, err, why)
			}
		}
		if !l.info(t, name).Created.Equal(created) {
			t.Errorf("%s was deleted", name)
		}
	}
	l.create(t, jetstream.StreamConfig{Name: "A", Subjects: []string{"a"}}, 1)
	l.create(t, jetstream.StreamConfig{Name: "B", Subjects: []string{"b"}, MaxMsgSize: 500,
		Sources: []*jetstream.StreamSource{{Name: "C"}}})
	l.create(t, jetstream.StreamConfig{Name: "C", MaxBytes: l.configs[0].MaxStore / 2, Replicas: testShape})
	f := l.save(t, "A", "B", "C")

	l.update(t, "A", func(c *jetstream.StreamConfig) { c.Subjects = []string{"other"} })
	l.update(t, "B", func(c *jetstream.StreamConfig) { c.Subjects, c.Sources = []string{"a"}, nil })
	refuses(f, "A", "overlaps with stream B")
	l.update(t, "C", func(c *jetstream.StreamConfig) { c.MaxMsgSize, c.MaxBytes = 1000, -1 })
	refuses(f, "B", "of its origin C")
	l.update(t, "C", func(c *jetstream.StreamConfig) {
		c.MaxMsgSize, c.Sources = -1, []*jetstream.StreamSource{{Name: "B"}}
	})
	refuses(f, "B", "cycle")
	l.update(t, "C", func(c *jetstream.StreamConfig) { c.Sources = nil })
	if err := l.replace(t.Context(), f, false, quiet, "A", "B"); err != nil {
		t.Errorf("replace streams that have each other's subjects: %v", err)
	}
	servertest.RetryUntil(t, "a large stream fits", func(ctx context.Context) bool { // nodes report their storage seldom
		_, err := l.js.JetStream.CreateStream(ctx, jetstream.StreamConfig{Name: "D", Replicas: testShape,
			MaxBytes: l.configs[0].MaxStore / 2})
		return err == nil
	})
	refuses(f, "C", "raise --max-store")
	l.deleteAll(t, "A", "B", "C", "D")
}

// testNodeDown kills the only node of a stream, and that of a consumer.
func (l backupLab) testNodeDown(t *testing.T) {
	ctx := t.Context()
	down := l.create(t, jetstream.StreamConfig{Name: "SCRATCH"}, 1).CachedInfo().Cluster.Leader
	l.create(t, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.a"}, Replicas: testShape}, 1, 2, 3)
	ackFirst(ctx, t, l.js, 2)
	servertest.RetryUntil(t, "a consumer is placed on "+down, func(ctx context.Context) bool {
		_ = l.js.DeleteConsumer(ctx, "ORDERS", "single") // there is none at first
		c, err := l.js.CreateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "single", Replicas: 1})
		return err == nil && c.CachedInfo().Cluster.Leader == down
	})
	want, complete := l.content(t, "ORDERS")[1:], l.save(t, "ORDERS", "SCRATCH")
	dead := slices.IndexFunc(l.configs, func(c membershipd.Config) bool { return c.Name == down })
	alive := (dead + 1) % testShape
	l.nodes[dead].killAndWait()
	l.client = l.dial(t, l.admin, alive)
	l.js = membershipd.NewPatientJetStream(t, l.client.Conn())
	servertest.RetryUntil(t, "the other nodes elect leaders", func(ctx context.Context) bool {
		worker, err := l.js.Consumer(ctx, "ORDERS", "worker")
		s, err2 := l.js.Stream(ctx, "ORDERS")
		_, err3 := l.client.Export(ctx)
		return errors.Join(err, err2, err3) == nil && worker.CachedInfo().Cluster.Leader != "" &&
			s.CachedInfo().Cluster.Leader != ""
	})
	key, err := client.LoadSeed(l.identities[alive])
	if err != nil {
		t.Fatal(err)
	}
	made, err := backup.Save(ctx, l.dial(t, key, alive), complete.Path,
		backup.Request{AllStreams: true, Wait: time.Millisecond}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer made.Close() //nolint:errcheck // only read
	f, err := backup.Open(ctx, strings.TrimSuffix(complete.Path, ".tar")+".incomplete.tar")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() //nolint:errcheck // only read
	if err := f.Incomplete(); len(f.Missing) != 2 || !strings.Contains(err.Error(), "stream SCRATCH: ") ||
		!strings.Contains(err.Error(), "consumer single of stream ORDERS: ") {
		t.Fatalf("the backup lacks: %v", err)
	}
	for name, why := range map[string]string{"SCRATCH": "could not save stream", "ORDERS": "its consumer single"} {
		if err := l.replace(ctx, f, false, quiet, name); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("replace %s: got %v, want %q", name, err, why)
		}
	}

	l.start(t, dead)
	l.converge(t, testShape, 0, 1, 2)
	if err := l.js.DeleteConsumer(ctx, "ORDERS", "single"); err != nil {
		t.Fatal(err)
	}
	if err := l.replace(ctx, f, false, quiet, "ORDERS"); err != nil {
		t.Fatal(err)
	}
	if got := l.content(t, "ORDERS")[1:]; !slices.Equal(got, want) {
		t.Errorf("restored\n%s\nwant\n%s", got, want)
	}
	if worker, err := l.js.Consumer(ctx, "ORDERS", "worker"); err != nil || worker.CachedInfo().AckFloor.Stream != 2 {
		t.Errorf("the consumer that answered is not restored: %+v, %v", worker, err)
	}
	l.deleteAll(t, "ORDERS", "SCRATCH")
}
