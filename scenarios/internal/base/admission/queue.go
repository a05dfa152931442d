// Package admission queues clusters for CPU, so that a slow machine is not mistaken for a broken
// cluster.
package admission

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/scenarios/internal/base/stall"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/proc"
)

// Queue is shared by all processes that use the same folder. Clusters start in the order in which they
// enter it. Use [Machine] for one with useful limits.
type Queue struct {
	Dir string // of the locks; it is created
	// Pressure is the share of the time, in percent, in which a runnable task waits for a processor.
	// If it returns an error no cluster waits.
	Pressure func() (float64, error)
	Limit    float64 // a cluster starts below this pressure
	// between two starts at the limit, until the pressure shows the first one; proportionally less
	// below it
	Spacing time.Duration
	Poll    time.Duration
	Alone   bool // the cluster waits until no other runs, and none starts beside it

	Name       string // of the cluster, for those that wait for it
	MostlyIdle bool   // the cluster counts as a fraction of one

	// Fits returns how many clusters fit on the machine that runs the nodes, if each CPU carries perCPU of them.
	// It is needed where that machine may be smaller than this host, and may be nil.
	Fits func(perCPU int) int

	setting    queue.Setting
	room       float64       // for so many clusters at any pressure: a new one has no load yet; 0 for no limit
	watchEvery time.Duration // between two samples of a running cluster; 0 for none
}

// The machine's pressure is the share of the time in which it stalls. The kernel's figure tells only
// that some task waits, be it one or forty.
const (
	limit     = 5
	sample    = 2 * time.Second // on one core; more cores take new clusters faster
	minSample = 250 * time.Millisecond
	poll      = 200 * time.Millisecond

	perCore  = 2    // clusters with the usual traffic
	idleLoad = 0.65 // its starts cost as much as those of any other
)

// Machine is the queue of this machine and user, as UNIBUS_CHAOS_QUEUE sets it.
func Machine() (Queue, error) {
	setting, err := queue.ReadSetting()
	if err != nil {
		return Queue{}, err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return Queue{}, fmt.Errorf("open the queue: %w", err)
	}
	cores := runtime.NumCPU()
	pressure := func() (float64, error) {
		return stall.MeasureCPUStall(max(sample/time.Duration(cores), minSample)), nil
	}
	return Queue{Dir: filepath.Join(cache, "unibus", "queue"), Pressure: pressure, Limit: limit, Poll: poll,
		setting: setting, room: float64(perCore * cores), watchEvery: sampleInterval}, nil
}

const dirMode = 0o700

// Enter waits until a cluster may start. It counts as running until leave is called or the process
// ends. The only cluster never waits. queued, if not nil, is called while it waits. An error means
// that ctx ended, or that the folder cannot be used.
func (q Queue) Enter(ctx context.Context, queued func(why string)) (leave func(), err error) {
	if q.setting.Off {
		return func() {}, nil
	}
	if err := q.claimDir(); err != nil {
		return nil, err
	}
	ticket, err := queue.Join(ctx, q.Dir,
		queue.Entry{Name: cmp.Or(q.Name, "a cluster"), Load: q.load(), Exclusive: q.Alone})
	if err != nil {
		return nil, fmt.Errorf("open the queue: %w", err)
	}
	if err := q.wait(ctx, ticket, queued); err != nil {
		ticket.Leave()
		return nil, fmt.Errorf("queued: %w", err)
	}
	ctx, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	if q.watchEvery > 0 && !q.Alone {
		watching.Go(func() { q.watch(ctx) })
	}
	return func() {
		stop()
		ticket.Leave()
		watching.Wait()
	}, nil
}

func (q Queue) load() float64 {
	if q.MostlyIdle {
		return idleLoad
	}
	return 1
}

// claimDir creates the folder, and refuses one of another user.
func (q Queue) claimDir() error {
	if err := os.MkdirAll(q.Dir, dirMode); err != nil {
		return fmt.Errorf("open the queue: %w", err)
	}
	st, err := os.Lstat(q.Dir)
	if err != nil {
		return fmt.Errorf("open the queue: %w", err)
	}
	if !st.IsDir() || !proc.Owns(st) {
		return fmt.Errorf("open the queue: %s is not a folder of this user: remove it", q.Dir)
	}
	return nil
}

func (q Queue) wait(ctx context.Context, ticket *queue.Ticket, queued func(why string)) error {
	for {
		ahead, err := ticket.EntriesAhead()
		if err != nil {
			return err
		}
		why := q.obstacle(ahead)
		if why == "" {
			return ticket.Admit()
		}
		if queued != nil {
			queued(why)
		}
		if !await.Sleep(ctx, q.Poll) {
			return context.Cause(ctx)
		}
	}
}

// obstacle returns whom the cluster waits for and why, or "".
func (q Queue) obstacle(ahead []queue.Entry) string {
	if len(ahead) == 0 {
		_ = os.Remove(filepath.Join(q.Dir, capacityFile)) // the next run measures for itself
		return ""
	}
	if i := slices.IndexFunc(ahead, func(e queue.Entry) bool { return e.AdmittedAt.IsZero() }); i >= 0 {
		return fmt.Sprintf("number %d in line, behind %s", len(ahead)-i+1, ahead[len(ahead)-1])
	}
	why := q.full(ahead)
	if why == "" {
		return ""
	}
	var names []string
	for _, e := range ahead {
		names = append(names, e.String())
	}
	return why + "; waiting for " + strings.Join(names, ", ")
}

// full returns why the cluster may not start beside those that run, or "".
func (q Queue) full(running []queue.Entry) string {
	newest, load := running[len(running)-1], q.load()
	for _, e := range running {
		load += e.Load
	}
	most, lowered := q.capacity(time.Now())
	switch chosen := q.setting.Clusters; {
	case q.Alone:
		return "it must run alone"
	case newest.Exclusive:
		return "another cluster must run alone"
	case chosen > len(running):
		return ""
	case chosen > 0:
		return fmt.Sprintf("%s allows %d at a time", queue.EnvVar, chosen)
	case lowered && len(running) >= most:
		return fmt.Sprintf("earlier clusters were short of CPU, so the limit is now %d at a time", most)
	case q.room > 0 && load > q.room:
		return "all CPU cores are in use"
	case q.Fits != nil && load > float64(q.Fits(perCore)):
		return "the container engine has no CPU or memory left"
	}
	switch p, err := q.Pressure(); {
	case err != nil: // without a figure no cluster waits
	case q.MostlyIdle && p < starvedPressure: // it adds little, and its starts take turns with those of the others
	case p >= q.Limit:
		return fmt.Sprintf("the machine is overloaded (CPU pressure %.0f %%)", p)
	case time.Since(newest.AdmittedAt) < time.Duration(p/q.Limit*float64(q.Spacing)):
		return "another cluster is starting"
	}
	return ""
}
