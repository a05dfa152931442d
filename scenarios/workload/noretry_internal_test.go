package workload

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

func TestWorkerOrdersAsNATSJSDoes(t *testing.T) {
	jobs := func(n int) []nats.Header { return make([]nats.Header, n) }
	ended := func(code string) nats.Header { return nats.Header{"Status": {code}, "Nats-Pending-Messages": {"90"}} }
	for name, c := range map[string]struct {
		arrive  []nats.Header // one a second
		handled int
		pulls   []int
	}{
		"enough on order":     {jobs(24), 24, []int{100}},
		"a quarter has come":  {jobs(25), 25, []int{100, 25}},
		"a heartbeat":         {[]nats.Header{{"Status": {"100"}}}, 0, []int{100}},
		"no responders":       {[]nats.Header{{"Status": {"503"}}}, 0, []int{100}},
		"a bare 409":          {[]nats.Header{{"Status": {"409"}}}, 0, []int{100}},
		"a 409 with a count":  {append(jobs(10), ended("409")), 10, []int{100}},
		"a pull that expires": {append(jobs(10), ended("408")), 10, []int{100, 100}},
	} {
		synctest.Test(t, func(t *testing.T) {
			inbox, began := make(chan *nats.Msg), time.Now()
			go func() {
				for _, header := range c.arrive {
					await.Sleep(t.Context(), time.Second)
					inbox <- &nats.Msg{Header: header}
				}
			}()
			var handled int
			var pulls []int
			err := pullLoop(t.Context(), inbox, func(*nats.Msg) { handled++ }, func(batch int) error {
				pulls = append(pulls, batch)
				return nil
			})
			if handled != c.handled || !slices.Equal(pulls, c.pulls) {
				t.Errorf("%s: handled %d and pulled %v, want %d and %v", name, handled, pulls, c.handled, c.pulls)
			}
			silence := time.Since(began) - time.Duration(len(c.arrive))*time.Second
			if !errors.Is(err, jetstream.ErrNoHeartbeat) || silence != 30*time.Second {
				t.Errorf("%s: ended after a silence of %v: %v", name, silence, err)
			}
		})
	}
}
