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
	"github.com/unibus/unibus/sut/base/await"
)

// This file runs a setup step: a request that prepares the user's application before the load begins, such as a
// login. It is sent like a driver's request (see driver.go) and recorded in the run's history, but it is retried,
// because the application may still be starting.

const retryInterval = time.Second

// A PermanentError is an error that retrying will not fix, such as an HTTP 4xx response.
type PermanentError struct{ Why string }

func (r PermanentError) Error() string { return r.Why }

// SetupValues returns the ${ID} and ${NUMBER} that all setup steps share. They are random, and the
// number is outside the range that [Values] issues.
func SetupValues() (id, number string) {
	// The ID is a version 4 UUID. Values issues numbers below 1.6e9; this one is above 2e9 and still fits in an int32.
	return fmt.Sprintf("%08x-%04x-4%03x-8%03x-%012x", rand.Uint32(), rand.N(1<<16), rand.N(1<<12), rand.N(1<<12),
		rand.Int64N(1<<48)), strconv.Itoa(2e9 + rand.IntN(1e8))
}

// RunSetupStep runs a setup step, with id and number in place of ${ID} and ${NUMBER}. It retries until the request
// succeeds, fails with a [PermanentError], or ctx is done. It returns the response values named in [Spec.Save]; if only
// some could be extracted, it returns them along with the error.
func (d *Driver) RunSetupStep(ctx context.Context, env *workload.Env, id, number string) (map[string]string, error) {
	if d.Publish+d.Request != "" { // either holds a subject, so the step needs a NATS connection
		c, err := env.Connect(ctx, d.Name, 0)
		if err != nil {
			return nil, err
		}
		defer c.Close()
		d.js = c.JS
	}
	var lastErr error
	for ok := true; ok; ok = await.Sleep(ctx, retryInterval) {
		op := d.invoke(env.Recorder, "") // a setup step has no unique value to trace
		resp, err := d.attempt(ctx, d.expand(id, number), op)
		complete(env.Recorder, op, err)
		switch {
		case err == nil:
			return resp.extract(d.Save)
		case errors.As(err, new(PermanentError)):
			return nil, err
		case lastErr == nil || ctx.Err() == nil: // prefer an earlier error to one caused by the deadline
			lastErr = err
		}
	}
	return nil, fmt.Errorf("it did not succeed within checks.app_start: %w", lastErr)
}

// attempt sends a setup step's request once.
func (d *Driver) attempt(ctx context.Context, spec Spec, op *history.Op) (response, error) {
	startedAt := op.Invoke
	// A core NATS publish succeeds even if the application has not subscribed yet. Send it as a
	// request instead, so that "no responders" causes a retry.
	if spec.Publish != "" && !d.hasStream(ctx, spec.Publish) {
		brief, cancel := context.WithTimeout(ctx, retryInterval)
		defer cancel()
		spec.Publish, spec.Request = "", spec.Publish
		resp, err := d.send(brief, spec, startedAt)
		if errors.Is(err, context.DeadlineExceeded) {
			return resp, ctx.Err() // nil unless ctx itself has ended: a subscriber exists, and need not reply
		}
		return resp, err
	}
	resp, err := d.send(ctx, spec, startedAt)
	if len(spec.Save) > 0 && (resp.status == http.StatusFound || resp.status == http.StatusSeeOther) {
		return resp, nil // login forms typically respond with a redirect
	}
	return resp, err
}
