package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/wording"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	foreignFor    = 8 * time.Second
	identityFile  = "node.json" // in a data directory: the node that it belongs to
	wrongSettings = 2           // membershipd's exit code
)

// ForeignData starts a node on the data directory of another one, as after a volume was mounted in
// the wrong place.
func ForeignData() engine.Scenario {
	var node, owner cluster.NodeID
	return engine.Scenario{
		Name: "foreign-data", Family: "foreign-data", Only: cluster.Membershipd, Seconds: 20,
		Doc: "a node is started on another node's data directory: it refuses to run, and the other nodes keep " +
			"accepting writes",
		Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Observe: engine.Observe{ChecksProbe: func(_ cluster.NodeID, probe string) bool { return probe == "live" }},
		Steps: func(p *engine.Plan) []engine.Step {
			ids := p.ShuffledNodes()
			node, owner = ids[0], ids[1]
			return catalogue.UnderLoad(traffic.Writers(p),
				changeOwner(node, node, owner), engine.ExpectExit(node, wrongSettings, wording.ForeignDataDir),
				engine.Mark("foreign"), engine.Start(0, node),
				engine.Hold("on another node's data directory", foreignFor), waitfor.Evidence("own"), engine.Mark("own"),
				changeOwner(node, owner, node), engine.Start(0, node), engine.Converge("on its own data directory"),
				engine.MoreOps(traffic.OpsBetween))
		},
		Claims: func(r *engine.Run) []reports.Claim {
			w := engine.Window("foreign", "own")
			cs := []reports.Claim{
				engine.Claim("refuses-to-run",
					fmt.Sprintf("%s does not run on the data directory of %s: its /livez never returns 200.",
						node, owner),
					check.HealthCheck{Probe: "live", Nodes: []string{string(node)}, Window: w, Want: check.WantNever200,
						MinHz: catalogue.MinPollHz}),
				engine.Claim("others-serve", "The other two nodes keep accepting writes.",
					check.Availability{Window: w, Kinds: []string{"publish"}, Targets: []string{traffic.OrdersStream}, MinOK: 20}),
			}
			return append(cs, traffic.WriterClaims(r, 200, 100,
				check.Preconditions{MinOps: 300, Marks: []string{"foreign", "own"}})...)
		},
	}
}

// changeOwner stops a node and edits whose data directory it has.
func changeOwner(id, from, to cluster.NodeID) engine.Step {
	return engine.Do(fmt.Sprintf("stop %s and make its data directory one of %s", id, to),
		func(ctx context.Context, r *engine.Run) error {
			if err := r.StopNode(ctx, id, syscall.SIGTERM); err != nil {
				return err
			}
			if err := editOwner(ctx, r.Node(id), from, to); err != nil {
				return fmt.Errorf("change the owner of %s's data directory: %w", id, err)
			}
			return nil
		})
}

func editOwner(ctx context.Context, n cluster.Node, from, to cluster.NodeID) error {
	files, ok := n.(cluster.Editable)
	if !ok {
		return errors.New("its files cannot be edited")
	}
	b, err := files.ReadFile(ctx, identityFile, 0, 4096)
	if err != nil {
		return err
	}
	at := bytes.Index(b, []byte(`"`+from+`"`))
	if at < 0 || len(from) != len(to) {
		return fmt.Errorf("%s does not name %s: %s", identityFile, from, b)
	}
	_, err = files.Edit(ctx, cluster.Edit{Path: identityFile, Kind: cluster.EditWrite, Offset: int64(at),
		Data: []byte(`"` + to + `"`)})
	return err
}
