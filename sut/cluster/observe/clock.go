package observe

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// Clock is one reading of a daemon's clock. The clock was between Min and Max ahead of the
// caller's: the daemon read it somewhere between question and answer.
type Clock struct {
	At       time.Time // by the caller's clock
	Min, Max time.Duration
}

// Ahead returns the middle of the range.
func (c Clock) Ahead() time.Duration { return (c.Min + c.Max) / 2 }

// ReadClock asks nats-server's monitoring for the time. While the server is down it takes the Date
// header of membershipd's own endpoint, which has whole seconds.
func ReadClock(ctx context.Context, n cluster.Node) (Clock, error) {
	c, err := readClock(0, func() (time.Time, error) {
		var varz struct {
			Now time.Time `json:"now"`
		}
		err := GetJSON(ctx, n.Endpoints().Monitor+"/varz", &varz)
		if err == nil && varz.Now.IsZero() {
			err = errors.New("the answer of /varz has no time")
		}
		return varz.Now, err
	})
	if err == nil || n.Endpoints().Ready == "" {
		return c, err
	}
	c, errDate := readClock(time.Second, func() (time.Time, error) {
		_, header, _, err := get(ctx, n.Endpoints().Ready, requestTimeout)
		if err != nil {
			return time.Time{}, err
		}
		return http.ParseTime(header.Get("Date"))
	})
	if errDate != nil {
		return c, errors.Join(err, errDate)
	}
	return c, nil
}

// readClock calls ask, whose result may be rounded down by so much.
func readClock(rounding time.Duration, ask func() (time.Time, error)) (Clock, error) {
	before := time.Now()
	now, err := ask()
	if err != nil {
		return Clock{}, err
	}
	after := time.Now()
	return Clock{before.Add(after.Sub(before) / 2), now.Sub(after), now.Add(rounding).Sub(before)}, nil
}
