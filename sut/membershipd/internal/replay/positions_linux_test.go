//go:build long

package replay_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

//workaround:test source-forgotten
func TestSourcePositionSurvivesAPowerFailure(t *testing.T) {
	const jobs = 100
	disk := emptyDisk()
	options := servertest.Standalone(mount(t, disk))
	options.SyncAlways = true
	srv := servertest.Start(t, options)
	_, err := servertest.Connect(t, srv).Request("$JS.API.STREAM.CREATE.S",
		[]byte(`{"name":"S","sources":[{"name":"ORIGIN"}]}`), servertest.WaitTimeout)
	must(t, err)
	store := trackedStore(t, srv)
	for job := 1; job <= jobs; job++ {
		header := fmt.Appendf(nil, "NATS/1.0\r\nNats-Stream-Source: ORIGIN %d > > a\r\n\r\n", job)
		seq, _, err := store.StoreMsg("a", header, nil, 0)
		must(t, err)
		_, err = store.RemoveMsg(seq)
		must(t, err)
	}
	_, _, err = store.StoreMsg("local", nil, nil, 0) // its sync makes the removal of emptied blocks durable
	must(t, err)

	crashed, dir := disk.Clone(time.Now), t.TempDir()
	crashed.PowerFail(cluster.PowerLoss{})
	copyDisk(t, crashed, powerfs.RootIno, dir)
	recovered := trackedStore(t, serve(t, dir))
	if got := recovered.SourcesState(); got["ORIGIN > >"].Seq != jobs {
		t.Errorf("the positions are %+v, want %d", got, jobs)
	}
}

func trackedStore(t *testing.T, srv *server.Server) server.StreamStore {
	must(t, newKeeper(srv).PrepareReplay(t.Context(), "$G", "S"))
	m, _ := seam.FindStream(srv, "$G", "S")
	return m.Store()
}
