package membershipd

import (
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

// checkVolume refuses to begin a store on a volume that the node would fill by itself. An existing store starts on any.
func (d *Daemon) checkVolume() error {
	fresh, err := storeIsNew(d.cfg)
	if size := d.volume(d.cfg.DataDir).Size; fresh && size > 0 && size < space.MinSize {
		return fmt.Errorf("%w: the volume of --data-dir %s has %d MiB: a new node needs at least %d MiB of disk space",
			ErrConfig, d.cfg.DataDir, size>>20, space.MinSize>>20)
	}
	return err
}

func (d *Daemon) newBudget(srv *server.Server) *space.Budget {
	stores := func() int {
		js, err := srv.Jsz(nil)
		if err != nil {
			return 0 // the server stops
		}
		return js.Streams + js.HAAssets
	}
	return space.New(d.cfg.Name, func() space.Left {
		return space.Left{Volume: d.volume(d.cfg.DataDir), NoFiles: !descriptors.ReplicaFits(stores)}
	})
}
