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

const attemptEvery = time.Second

// Refusal is a failure that waiting does not mend.
type Refusal struct{ Why string }

func (r Refusal) Error() string { return r.Why }

// SetupValues returns ${ID} and ${NUMBER} for all steps of a setup. [Values] does not take them for a request's.
func SetupValues() (id, number string) {
	return fmt.Sprintf("%08x-%04x-4%03x-8%03x-%012x", rand.Uint32(), rand.N(1<<16), rand.N(1<<12), rand.N(1<<12),
		rand.Int64N(1<<48)), strconv.Itoa(2e9 + rand.IntN(1e8))
}

// Once makes the request until it is accepted or refused, or until ctx ends. It returns the values of
// [Spec.Save] that the answer has, also with an error.
func (d *Driver) Once(ctx context.Context, e *workload.Env, id, number string) (map[string]string, error) {
	if d.Publish+d.Request != "" {
		c, err := e.Connect(ctx, d.Name, 0)
		if err != nil {
			return nil, err
		}
		defer c.Close()
		d.js = c.JS
	}
	var last error
	for ok := true; ok; ok = await.Sleep(ctx, attemptEvery) {
		op := d.invoke(e.Recorder, "")
		a, err := d.attempt(ctx, d.with(id, number), op)
		complete(e.Recorder, op, err)
		switch {
		case err == nil:
			return a.values(d.Save)
		case errors.As(err, new(Refusal)):
			return nil, err
		case last == nil || ctx.Err() == nil:
			last = err
		}
	}
	return nil, fmt.Errorf("it did not succeed within checks.app_start: %w", last)
}

func (d *Driver) attempt(ctx context.Context, s Spec, op *history.Op) (answer, error) {
	if s.Publish != "" && !d.isStored(ctx, s.Publish) { // only a request shows that no service subscribes yet
		brief, cancel := context.WithTimeout(ctx, attemptEvery)
		defer cancel()
		s.Publish, s.Request = "", s.Publish
		a, err := d.send(brief, s, op.Invoke)
		if errors.Is(err, context.DeadlineExceeded) {
			return a, ctx.Err() // a subscriber need not answer
		}
		return a, err
	}
	a, err := d.send(ctx, s, op.Invoke)
	if len(s.Save) > 0 && (a.status == http.StatusFound || a.status == http.StatusSeeOther) {
		return a, nil // as the form of a login answers
	}
	return a, err
}
