package drive

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
)

const retryInterval = time.Second

// Refusal is an error that retrying will not fix, such as an HTTP 4xx response.
type Refusal struct{ Why string }

func (r Refusal) Error() string { return r.Why }

// SetupValues returns the ${ID} and ${NUMBER} that all setup steps share. They are random, and the
// number is outside the range that [Values] issues.
func SetupValues() (id, number string) {
	return fmt.Sprintf("%08x-%04x-4%03x-8%03x-%012x", rand.Uint32(), rand.N(1<<16), rand.N(1<<12), rand.N(1<<12),
		rand.Int64N(1<<48)), strconv.Itoa(2e9 + rand.IntN(1e8))
}

// Once runs a setup step. It retries until the request succeeds, fails with a [Refusal], or ctx is
// done. It returns the values named in [Spec.Save]; if only some could be extracted, it returns
// them along with the error.
func (d *Driver) Once(ctx context.Context, e *workload.Env, id, number string) (map[string]string, error) {
	if d.Publish+d.Request != "" {
		c, err := e.Connect(ctx, d.Name, 0)
		if err != nil {
			return nil, err
		}
		defer c.Close()
		d.js = c.JS
	}
	var lastErr error
	for ok := true; ok; ok = await.Sleep(ctx, retryInterval) {
		op := d.invoke(e.Recorder, "")
		a, err := d.attempt(ctx, d.expand(id, number), op)
		complete(e.Recorder, op, err)
		switch {
		case err == nil:
			return a.extract(d.Save)
		case errors.As(err, new(Refusal)):
			return nil, err
		case lastErr == nil || ctx.Err() == nil: // prefer an earlier error to one caused by the deadline
			lastErr = err
		}
	}
	return nil, fmt.Errorf("it did not succeed within checks.app_start: %w", lastErr)
}

// attempt sends a setup step's request once.
func (d *Driver) attempt(ctx context.Context, s Spec, op *history.Op) (response, error) {
	// A core NATS publish succeeds even if the application has not subscribed yet. Send it as a
	// request instead, so that "no responders" causes a retry.
	if s.Publish != "" && !d.hasStream(ctx, s.Publish) {
		brief, cancel := context.WithTimeout(ctx, retryInterval)
		defer cancel()
		s.Publish, s.Request = "", s.Publish
		a, err := d.send(brief, s, op.Invoke)
		if errors.Is(err, context.DeadlineExceeded) {
			return a, ctx.Err() // a subscriber exists, and need not reply
		}
		return a, err
	}
	a, err := d.send(ctx, s, op.Invoke)
	if len(s.Save) > 0 && (a.status == http.StatusFound || a.status == http.StatusSeeOther) {
		return a, nil // login forms typically respond with a redirect
	}
	return a, err
}
