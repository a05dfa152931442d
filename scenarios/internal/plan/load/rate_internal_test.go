package load

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/scenarios/workload"
)

// counter counts the operations that are due in 10 s, at 100 a second.
type counter struct {
	workload.Workload
	due int
}

func (c *counter) Run(ctx context.Context, e *workload.Env) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second-1)
	defer cancel()
	for p := e.Pacer(100); p.Wait(ctx); {
		c.due++
	}
	return nil
}

func TestFullRateIgnoresTheDensity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, e := &counter{}, &workload.Env{Density: 0.1}
		w := workload.In(workload.Scope{At: "n1"}, fullRate{c})
		if err := w.Run(t.Context(), e); err != nil || c.due != 1000 || e.Density != 0.1 {
			t.Errorf("%d operations, %v; the others have the density %g", c.due, err, e.Density)
		}
		if inner, _ := workload.Unwrap(w); inner != c {
			t.Errorf("the workload is a %T", inner)
		}
	})
}

func TestOnlyStatedRatesAreFull(t *testing.T) {
	for _, d := range All() {
		if !slices.ContainsFunc(d.Options(), func(o Option) bool { return o.Key == "rate" }) || d.To == ToConsumer {
			continue
		}
		for _, c := range []struct {
			args         string
			stated, full bool
		}{{`{"rate":7}`, true, true}, {`{}`, true, false}, {`{"rate":7}`, false, false}} {
			set, err := Make([]Spec{{Do: d.Name, Args: []byte(c.args)}}, Context{FromPlan: c.stated})
			if err != nil {
				t.Fatal(err)
			}
			if _, full := set.Clients()[0].(fullRate); full != c.full {
				t.Errorf("%s with %+v: full is %t", d.Name, c, full)
			}
		}
	}
}
