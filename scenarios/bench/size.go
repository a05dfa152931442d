package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/unibus/unibus/sut/cluster"
)

// This file runs the benchmark of large installations ('chaos bench --at-size'). Each row measures an operation,
// such as a restart or a backup, and yields figures that compare membershipd with a baseline, usually plain
// nats-server. The size_*.go files implement the rows.

// The base constants are the sizes at scale 1.
const (
	baseBytes       = 2e9
	baseUsers       = 10_000
	baseIdleStreams = 30  // for the "idle" row
	baseUsedStreams = 100 // for the "streams" row

	minScale, maxScale = 0.001, 100
	spareBytes         = 1 << 30 // headroom on disk and in the storage limit, for Raft logs and the control plane
)

// SizeRows returns the names of the rows that [AtSize] can measure.
func SizeRows() []string {
	return []string{"start", "scrub", "compare", "backup", "verify", "access", "audit", "idle", "jobs", "pending",
		"streams"}
}

// Sizes selects what [AtSize] measures.
type Sizes struct {
	Rows     []string      // any of [SizeRows]; empty means all
	Scales   []float64     // 1 is a store of 2 GB, 10,000 users and 30 streams
	Replicas int           // replica count of the large stream: 1 or 3
	IdleFor  time.Duration // how long idle nodes are measured
}

// Figure compares one cost of membershipd with a baseline. Lower is better.
type Figure struct {
	Name        string  `json:"name"`
	Scale       float64 `json:"scale"`
	Size        string  `json:"size"`
	Unit        string  `json:"unit"`
	Membershipd float64 `json:"membershipd"`
	Baseline    float64 `json:"baseline"`
	Against     string  `json:"against"` // describes the baseline
	Ratio       float64 `json:"ratio"`
	Aim         float64 `json:"aim,omitempty"` // the highest acceptable Ratio, if there is a goal
}

// wants reports whether any of the rows was chosen.
func (s Sizes) wants(rows ...string) bool {
	return len(s.Rows) == 0 || slices.ContainsFunc(rows, func(r string) bool { return slices.Contains(s.Rows, r) })
}

func (s Sizes) wantsStore() bool { return s.wants("start", "backup", "verify") }

// Check returns an error if s is invalid or cannot be measured on this machine.
func (s Sizes) Check() error {
	if runtime.GOOS != "linux" {
		return errors.New("--at-size needs Linux: it reads the resource usage of processes from /proc")
	}
	free, err := freeBytes(os.TempDir())
	if err != nil {
		return fmt.Errorf("read the free space of %s: %w", os.TempDir(), err)
	}
	return s.check(free)
}

func (s Sizes) check(free uint64) error {
	for _, row := range s.Rows {
		if !slices.Contains(SizeRows(), row) {
			return fmt.Errorf("--rows %q: want any of %s", row, strings.Join(SizeRows(), ", "))
		}
	}
	inRange := len(s.Scales) > 0 && slices.Min(s.Scales) >= minScale && slices.Max(s.Scales) <= maxScale
	switch {
	case !inRange:
		return fmt.Errorf("--scale %v: want numbers from %v to %v", s.Scales, minScale, maxScale)
	case s.Replicas != 1 && s.Replicas != 3:
		return fmt.Errorf("--replicas %d: want 1 or 3", s.Replicas)
	case s.IdleFor <= 0:
		return fmt.Errorf("--idle-for %v: want a positive duration", s.IdleFor)
	case s.diskBytes() > free:
		return fmt.Errorf("scale %v needs %s in %s, and %s are free: lower --scale, or set TMPDIR to a larger disk",
			slices.Max(s.Scales), humanize.Bytes(s.diskBytes()), os.TempDir(), humanize.Bytes(free))
	}
	return nil
}

// diskBytes estimates the peak disk usage of the selected rows at the largest scale.
func (s Sizes) diskBytes() uint64 {
	// stores is the space needed, as a multiple of the large stream's size.
	var stores float64
	if s.wantsStore() || s.wants("compare") {
		stores = 1.05 * float64(s.Replicas) // allow 5% for record headers
	}
	if s.wants("backup", "verify") {
		stores += 0.6 // the backup; half of each message is compressible
	}
	if s.wants("scrub") {
		stores = max(stores, 0.5) // a tenth each for three replicas, the damaged replica and the Raft logs
	}
	return uint64(stores*baseBytes*slices.Max(s.Scales)) + spareBytes
}

// AtSize measures membershipd's operations with large stores, many users and many streams. o.Backend must run the
// nodes as child processes. On error, AtSize also returns the figures that it completed.
func AtSize(ctx context.Context, o Options, s Sizes) (figures []Figure, err error) {
	if err := s.Check(); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "bench-")
	if err != nil {
		return nil, fmt.Errorf("create a folder for backups: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	t := &sizeRun{Options: o, Sizes: s, dir: dir}
	for _, t.scale = range slices.Compact(slices.Sorted(slices.Values(s.Scales))) {
		for _, measure := range []func(context.Context) error{t.store, t.scrub, t.compare, t.users, t.idle, t.jobs,
			t.pending, t.manyStreams} {
			if err := measure(ctx); err != nil {
				return t.completeFigures(), fmt.Errorf("scale %v: %w", t.scale, cmp.Or(ctx.Err(), err))
			}
		}
	}
	return t.completeFigures(), nil
}

// sizeRun holds the state of one call to [AtSize].
type sizeRun struct {
	Options
	Sizes
	dir     string  // temporary directory for backups and other files
	scale   float64 // the scale that is being measured
	figures []Figure
}

func (t *sizeRun) scaled(base float64) int { return int(math.Ceil(base * t.scale)) }

// spec returns a cluster spec for b whose storage limit is large enough for the current scale.
func (t *sizeRun) spec(b cluster.Build) cluster.Spec {
	limit := 2*t.scaled(baseBytes) + spareBytes
	if b.Kind.Server().HasControlAPI() {
		return cluster.Spec{Build: b, Flags: []string{"--max-store", strconv.Itoa(limit)}}
	}
	return cluster.Spec{Build: b, Settings: cluster.Settings{"jetstream": map[string]any{"max_file": limit}}}
}

// record stores value as membershipd's side or the baseline's side of figure f, depending on kind. The first call
// for a name and scale creates the figure.
func (t *sizeRun) record(f Figure, kind cluster.Kind, value float64) {
	t.Note("%s, %s: %s %.4g %s", f.Name, f.Size, kind, value, f.Unit)
	i := slices.IndexFunc(t.figures, func(g Figure) bool { return g.Name == f.Name && g.Scale == t.scale })
	if i < 0 {
		f.Scale = t.scale
		f.Against = cmp.Or(f.Against, string(cluster.NATSServer))
		i = len(t.figures)
		t.figures = append(t.figures, f)
	}
	// A row whose baseline is not a measurement of nats-server sets f.Baseline itself.
	sides := map[cluster.Kind]*float64{
		cluster.Membershipd: &t.figures[i].Membershipd, cluster.NATSServer: &t.figures[i].Baseline,
	}
	*sides[kind] = value
}

// completeFigures returns the figures that have both sides, with Ratio set. Figures with the same name are
// adjacent.
func (t *sizeRun) completeFigures() []Figure {
	figures := []Figure{}
	for _, f := range t.figures {
		if f.Membershipd > 0 && f.Baseline > 0 {
			f.Ratio = f.Membershipd / f.Baseline
			figures = append(figures, f)
		}
	}
	first := func(f Figure) int {
		return slices.IndexFunc(t.figures, func(g Figure) bool { return g.Name == f.Name })
	}
	slices.SortStableFunc(figures, func(a, b Figure) int { return first(a) - first(b) })
	return figures
}
