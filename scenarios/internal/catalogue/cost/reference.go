package cost

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"

	"github.com/unibus/unibus/scenarios/engine"
)

//go:embed recorded.json
var recordedJSON []byte

// A record has the figures of each work. Times depend on the machine, so it has them as multiples of those of plain
// nats-server.
type record map[string]figures

func readRecord() (rec record, _ error) {
	if err := json.Unmarshal(recordedJSON, &rec); err != nil {
		return nil, fmt.Errorf("read the recorded counts: %w", err)
	}
	return rec, nil
}

// expected returns the figures of the recorded build on a machine where nats-server has the figures plain.
func (rec record) expected(work string, plain, background figures) figures {
	want := figures{}
	want.add(rec[work], 1)
	want.add(background, 1)
	for _, figure := range times {
		want[figure] = plain[figure] * max(rec[work][figure], 1) // an advantage may be that of the recording machine
	}
	return want
}

// startReference starts a second cluster: of the previous release, or else of plain nats-server.
func (t *trial) startReference(ctx context.Context, r *engine.Run, recorded func() (record, error)) (err error) {
	from, found := r.Settings.Previous[r.Build.Kind]
	isEarlier := found && from.StandsInFor == ""
	switch {
	case isEarlier:
	case found && r.Build.Race:
		r.NotExamined("Costs beside an earlier build: the recorded counts are not those of the race detector.")
	default:
		r.NotExamined("Costs beside the previous release itself: the recorded counts stood in.")
		from = r.Settings.NATSServer
	}
	if t.recorded, err = recorded(); err != nil {
		return err
	}
	r.Note("reference", fmt.Sprintf("%s %s, %s", from.Kind, from.Version, from.Digest))
	spec := r.Cluster.Spec()
	spec.Build = from
	t.reference, err = startSite(ctx, r, "reference", spec)
	return err
}
