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

// The usual size, which is scale 1.
const (
	usualBytes   = 2e9
	usualUsers   = 10_000
	usualStreams = 30
	usedStreams  = 100 // of the row "streams"

	minScale, maxScale = 0.001, 100
	spareBytes         = 1 << 30 // of the disk and of a node's limit, for Raft logs and the control plane
)

// SizeRows lists what [AtSize] measures.
func SizeRows() []string {
	return []string{"start", "scrub", "compare", "backup", "verify", "access", "audit", "idle", "jobs", "pending",
		"streams"}
}

// Sizes choose what [AtSize] measures.
type Sizes struct {
	Rows     []string      // of [SizeRows]; empty means all
	Scales   []float64     // 1 is a store of 2 GB, 10,000 users and 30 streams
	Replicas int           // of the large stream: 1 or 3
	IdleFor  time.Duration // over which idle nodes are measured
}

// Figure compares one cost of membershipd with a baseline. Less is better.
type Figure struct {
	Name        string  `json:"name"`
	Scale       float64 `json:"scale"`
	Size        string  `json:"size"`
	Unit        string  `json:"unit"`
	Membershipd float64 `json:"membershipd"`
	Baseline    float64 `json:"baseline"`
	Against     string  `json:"against"` // what the baseline is
	Ratio       float64 `json:"ratio"`
	Aim         float64 `json:"aim,omitempty"` // the highest ratio that is wanted
}

// wants reports whether any of the rows was chosen.
func (s Sizes) wants(rows ...string) bool {
	return len(s.Rows) == 0 || slices.ContainsFunc(rows, func(r string) bool { return slices.Contains(s.Rows, r) })
}

func (s Sizes) wantsStore() bool { return s.wants("start", "backup", "verify") }

// Check returns why the sizes cannot be measured on this machine.
func (s Sizes) Check() error {
	if runtime.GOOS != "linux" {
		return errors.New("--at-size needs Linux: it reads the costs of processes in /proc")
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
			return fmt.Errorf("--rows %q: want some of %s", row, strings.Join(SizeRows(), ", "))
		}
	}
	inRange := len(s.Scales) > 0 && slices.Min(s.Scales) >= minScale && slices.Max(s.Scales) <= maxScale
	switch {
	case !inRange:
		return fmt.Errorf("--scale %v: want numbers from %v to %v", s.Scales, minScale, maxScale)
	case s.Replicas != 1 && s.Replicas != 3:
		return fmt.Errorf("--replicas %d: want 1 or 3", s.Replicas)
	case s.IdleFor <= 0:
		return fmt.Errorf("--idle-for %v: want a time above zero", s.IdleFor)
	case s.diskBytes() > free:
		return fmt.Errorf("scale %v needs %s in %s, and %s are free: lower --scale, or set TMPDIR to a larger disk",
			slices.Max(s.Scales), humanize.Bytes(s.diskBytes()), os.TempDir(), humanize.Bytes(free))
	}
	return nil
}

// diskBytes is the most that is on disk at a time.
func (s Sizes) diskBytes() uint64 {
	var stores float64
	if s.wantsStore() || s.wants("compare") {
		stores = 1.05 * float64(s.Replicas) // records have headers
	}
	if s.wants("backup", "verify") {
		stores += 0.6 // half of each message can be compressed
	}
	if s.wants("scrub") {
		stores = max(stores, 0.5) // a tenth each: three replicas, the damaged copy and Raft logs
	}
	return uint64(stores*usualBytes*slices.Max(s.Scales)) + spareBytes
}

// AtSize measures the operations of membershipd with much data, many users and many streams. The
// backend must run child processes. After an error it also returns the figures that are complete.
func AtSize(ctx context.Context, o Options, s Sizes) (figures []Figure, err error) {
	if err := s.Check(); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "bench-")
	if err != nil {
		return nil, fmt.Errorf("create a folder for backups: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	t := &trial{Options: o, Sizes: s, dir: dir}
	for _, t.scale = range slices.Compact(slices.Sorted(slices.Values(s.Scales))) {
		for _, measure := range []func(context.Context) error{t.store, t.scrub, t.compare, t.users, t.idle, t.jobs,
			t.pending, t.manyStreams} {
			if err := measure(ctx); err != nil {
				return t.complete(), fmt.Errorf("scale %v: %w", t.scale, cmp.Or(ctx.Err(), err))
			}
		}
	}
	return t.complete(), nil
}

// trial is one run of [AtSize].
type trial struct {
	Options
	Sizes
	dir     string
	scale   float64 // that is being measured
	figures []Figure
}

func (t *trial) scaled(usual float64) int { return int(math.Ceil(usual * t.scale)) }

// spec has room for the store.
func (t *trial) spec(b cluster.Build) cluster.Spec {
	limit := 2*t.scaled(usualBytes) + spareBytes
	if b.Kind.Server().HasControlAPI() {
		return cluster.Spec{Build: b, Flags: []string{"--max-store", strconv.Itoa(limit)}}
	}
	return cluster.Spec{Build: b, Settings: cluster.Settings{"jetstream": map[string]any{"max_file": limit}}}
}

// record notes one side of a figure.
func (t *trial) record(f Figure, of cluster.Kind, value float64) {
	t.Note("%s, %s: %s %.4g %s", f.Name, f.Size, of, value, f.Unit)
	i := slices.IndexFunc(t.figures, func(g Figure) bool { return g.Name == f.Name && g.Scale == t.scale })
	if i < 0 {
		f.Scale, f.Against = t.scale, cmp.Or(f.Against, string(cluster.NATSServer))
		i, t.figures = len(t.figures), append(t.figures, f)
	}
	sides := map[cluster.Kind]*float64{
		cluster.Membershipd: &t.figures[i].Membershipd, cluster.NATSServer: &t.figures[i].Baseline,
	}
	*sides[of] = value
}

// complete returns the figures that have both sides. The sizes of each are next to each other.
func (t *trial) complete() []Figure {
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
