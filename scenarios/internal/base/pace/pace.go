// Package pace schedules the operations of clients.
package pace

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// maxInFlight is how many operations an open-loop client has in flight.
const maxInFlight = 64

// Pacer returns when operations are due: one in every interval, however long the earlier ones take.
// Most are due soon after the interval begins. Clients that begin together thus often act at the
// same time, and races between their operations show.
type Pacer struct {
	interval time.Duration
	begin    time.Time // of the interval that the next operation is due in
	due      time.Time
}

// New creates a pacer whose first interval begins now.
func New(rate float64) *Pacer {
	p := &Pacer{interval: time.Duration(float64(time.Second) / rate), begin: time.Now()}
	p.skip(0)
	return p
}

func (p *Pacer) skip(intervals int) {
	p.begin = p.begin.Add(time.Duration(intervals) * p.interval)
	p.due = p.begin.Add(time.Duration(float64(p.interval) * math.Pow(rand.Float64(), 4)))
}

// Wait waits until the next operation is due. It returns false if ctx ends first.
func (p *Pacer) Wait(ctx context.Context) bool {
	d := time.Until(p.due)
	p.skip(1)
	return await.Sleep(ctx, d)
}

// CatchUp skips operations that are overdue, and returns how many.
func (p *Pacer) CatchUp() int {
	late := time.Since(p.due)
	if late <= 0 {
		return 0
	}
	n := int(late/p.interval) + 1
	p.skip(n)
	return n
}

// Open starts work(n) whenever an operation is due, also while earlier ones are in flight. It
// returns when all are done. Operations are skipped and counted while maxInFlight are in flight.
func Open(ctx context.Context, p *Pacer, work func(n int)) (skipped int) {
	slots := make(chan struct{}, maxInFlight)
	var wg sync.WaitGroup
	defer wg.Wait()
	for n := 0; p.Wait(ctx); {
		select {
		case slots <- struct{}{}:
		default:
			skipped++
			continue
		}
		k := n
		n++
		wg.Go(func() {
			defer func() { <-slots }()
			work(k)
		})
	}
	return skipped
}

// Closed does one operation after the other, when they are due or later.
func Closed(ctx context.Context, p *Pacer, work func(n int)) (skipped int) {
	for n := 0; p.Wait(ctx); n++ {
		work(n)
		skipped += p.CatchUp()
	}
	return skipped
}

// Backoff is the k-th pause between two attempts. It grows from base to limit, with a random part.
func Backoff(rng *rand.Rand, base, limit time.Duration, k int) time.Duration {
	d := min(base<<min(k, 16), limit)
	return d/2 + time.Duration(rng.Int64N(int64(d/2)+1))
}

// Until repeats f until it succeeds, ctx ends, or the time limit passes. It returns the last error.
func Until(ctx context.Context, within, every time.Duration, f func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	var last error
	for {
		err := f(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		var perm *permanentError
		if errors.As(err, &perm) || !await.Sleep(ctx, every) {
			return last
		}
	}
}

// permanentError ends Until at once.
type permanentError struct{ err error }

// Permanent wraps an error after which [Until] gives up.
func Permanent(err error) error { return &permanentError{err} }

func (p *permanentError) Error() string { return p.err.Error() }
func (p *permanentError) Unwrap() error { return p.err }
