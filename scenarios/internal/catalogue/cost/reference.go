package cost

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
)

//go:embed recorded.json
var recordedJSON []byte

// A record stands in for a previous release. It has no work that varies, and no figure of [ofTheMachine]: those
// depend on the number of cores.
type record map[string]figures

// ofTheMachine are the times, and what Go's scheduler and its pools for each core add to.
var ofTheMachine = []string{processor, latency, syscalls, allocatedBytes}

func readRecord() (rec record, _ error) {
	if err := json.Unmarshal(recordedJSON, &rec); err != nil {
		return nil, fmt.Errorf("read the recorded counts: %w", err)
	}
	return rec, nil
}

// expected returns the figures of the recorded build for an operation that takes so long. A reference would do as much
// by itself meanwhile as the idle build, but the record may be of a faster machine.
func (rec record) expected(work string, idle figures, seconds float64) figures {
	want := figures{}
	want.add(rec[work], 1)
	want.add(idle, seconds)
	return want
}

// startReference starts a cluster of the previous release, or else reads the record.
func (t *trial) startReference(ctx context.Context, r *engine.Run, recorded func() (record, error)) (err error) {
	from, found := r.Settings.Previous[r.Build.Kind]
	isEarlier := found && from.StandsInFor == ""
	switch {
	case isEarlier:
	case found && r.Build.Race:
		r.NotExamined("Costs beside an earlier build: the recorded counts are not those of the race detector.")
	default:
		noteLimitsOfRecord(r)
		t.recorded, err = recorded()
		return err
	}
	r.Note("reference", fmt.Sprintf("%s %s, %s", from.Kind, from.Version, from.Digest))
	spec := r.Cluster.Spec()
	spec.Build = from
	t.reference, err = startSite(ctx, r, "reference", spec)
	return err
}

func noteLimitsOfRecord(r *engine.Run) {
	lacks := slices.Clone(ofTheMachine)
	for _, w := range works {
		if w.varies {
			lacks = append(lacks, w.name)
		}
	}
	for _, name := range lacks {
		r.Note(notCounted, name)
	}
	r.NotExamined("Costs beside the previous release itself: the recorded counts stood in. They lack what depends on " +
		"the number of cores: " + strings.Join(lacks, ", ") + ".")
}
