package workload

import (
	"errors"
	"io"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

func TestOnlyALastingRefusalCounts(t *testing.T) {
	t.Parallel()
	api := func(status int, code jetstream.ErrorCode) error {
		return &jetstream.APIError{Code: status, ErrorCode: code, Description: "no"}
	}
	limit, store := api(400, 10026), api(500, 10012)
	for name, x := range map[string]struct {
		answers []error
		want    string
	}{
		"a limit":               {[]error{nil, limit, nats.ErrTimeout, limit}, "no (error 10026)"},
		"then accepted":         {[]error{limit, nil}, ""},
		"and refused again":     {[]error{limit, nil, limit}, "no (error 10026)"},
		"an outage":             {[]error{api(503, 10008), api(400, 10005), nats.ErrNoResponders}, ""},
		"a lost stream":         {[]error{jetstream.ErrStreamNotFound, jetstream.ErrObjectNotFound}, ""},
		"a race":                {[]error{api(400, 10071), api(400, 10164)}, ""},
		"never accepted":        {[]error{store}, "no (error 10012)"},
		"a store that broke":    {[]error{nil, store}, ""},
		"too large":             {[]error{nats.ErrMaxPayload}, "maximum payload exceeded"},
		"a limit of pulls":      {[]error{errors.New("nats: Exceeded MaxRequestBatch")}, "Exceeded MaxRequestBatch"},
		"another reader's turn": {[]error{errors.New("status 409: Exceeded MaxWaiting")}, ""},
	} {
		rec, err := history.NewRecorder(io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		c, got := &Client{env: &Env{Recorder: rec}}, ""
		for _, err := range x.answers {
			c.recordCallResult(callCreateConsumer, "S", err)
		}
		rec.Last(func(h *history.History) {
			for i := range h.Events {
				h.Events[i].At = 1
			}
			for _, r := range history.Refusals(h) {
				got += r.Answer
			}
		})
		if got != x.want {
			t.Errorf("%s: got %q, want %q", name, got, x.want)
		}
	}
}
